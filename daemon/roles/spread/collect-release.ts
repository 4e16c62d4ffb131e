/**
 * Makes a signed release of a delivery, with the steps that end every release.
 *
 *   the source's headers + Delivery ──▶ collect-delivery.ts ──▶ release.ts writes card, lockfile and signature
 */

import type { PeerWork, Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Delivery, Makers } from '../../../proto/formats/spread-record.ts';
import type { ReleaseRequest } from '../../../proto/requests/requests.ts';
import { quantizedReference } from '../../core/models/from-gguf/gguf-checkpoint.ts';
import type { Plan } from '../../core/plan/plan.ts';
import { readAttestation } from '../../core/release/read-attestations.ts';
import { decodeBase64, SIGNATURE_BYTES, type Verify } from '../../core/release/signature.ts';
import { withRelease } from '../release/release.ts';
import type { ReleasePorts } from '../release/release-ports.ts';
import type { Run } from '../runs/open-run.ts';
import type { RunResult } from '../runs/seal.ts';
import { type Collection, collectOutputs } from './collect-delivery.ts';

export interface CollectParts extends Collection {
  /** The attestations.ndjson of one sender. Absent if the folder has its lines already. */
  readonly readAttestations?: () => Promise<Uint8Array | undefined>;
  /** Called when all outputs are sealed. */
  readonly onCollected: () => Promise<Makers>;
}

export interface CollectContext {
  readonly ports: ReleasePorts;
  readonly report: Report;
  readonly drain: AbortSignal;
}

/** @throws Rejected, Undelivered, FaultError */
export function collectRelease(
  request: ReleaseRequest,
  parts: CollectParts,
  { ports, report, drain }: CollectContext,
): Promise<void> {
  const { delivery, readAttestations, onCollected } = parts;
  // The folder has no types but those of this delivery.
  const asked = { ...request, replaceTypes: true } as const;
  // An MTP head is built here, with this machine's own threads.
  const own = { ...ports, network: () => undefined, watch: undefined };
  const context = { report, drain, execution: 'delegated' } as const;
  return withRelease(asked, own, context, async ({ run, finish }) => {
    const collected = await collectOutputs(run, parts);
    const lines = new TextDecoder().decode(await readAttestations?.());
    keepAttestations(lines, { run, plan: collected.blocks.plan, delivery }, ports.verify);
    const makers = await onCollected();
    const result = reportResult(run, collected, makers, parts);
    const scores = new Map(delivery.outputs.map(({ file, score }) => [file, score]));
    await finish(result, { ...makers, scores, moments: delivery.moments });
  });
}

/** Reports the delivered scores, and returns what the stages of an ordinary run would have. */
export function reportResult(
  { report, described }: Run,
  { imatrix, blocks }: Pick<RunResult, 'imatrix' | 'blocks'>,
  makers: Makers,
  { delivery, readAttestations }: CollectParts,
): RunResult {
  const outputs = new Map(delivery.outputs.map((output) => [output.file, output]));
  const reference = quantizedReference(described.model);
  for (const { file, name } of blocks.outputs) {
    const parts = blocks.outputs.filter((part) => part.name === name);
    const bytes = parts.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
    const score = outputs.get(file)?.score;
    if (score !== undefined)
      report({ type: 'score', file, bytes, ...score, ...(reference && { reference }) });
  }
  const work = workOf(blocks.plan);
  const files = {
    unitsMade: readAttestations ? work.units : 0,
    peers: makers.names.map((name) => ({ name, ...work })),
    sealed: new Map(delivery.outputs.map(({ file, sha256 }) => [file, sha256])),
    left: { release: '', outputs: [] },
  };
  return { imatrix, blocks, files };
}

/** Each party has done all of it. */
function workOf({ tasks, sourceBytes }: Plan): Omit<PeerWork, 'name'> {
  const extents = tasks.flatMap((task) => [...task.extents]);
  const resultBytes = extents.reduce((sum, { bytes }) => sum + bytes, 0);
  return { leases: 1, tasks: tasks.length, units: extents.length, sourceBytes, resultBytes };
}

/** Takes the lines that are signed, and name the blocks of these outputs. The release reports what is missing. */
function keepAttestations(
  text: string,
  { run, plan, delivery }: { run: Run; plan: Plan; delivery: Delivery },
  verify: Verify,
): void {
  const digests = new Map<string, string | undefined>(
    plan.outputs.flatMap(({ extents }, output) =>
      extents.map(({ unit }, at) => [unit, delivery.outputs[output]?.extents[at]] as const),
    ),
  );
  for (const [at, line] of text.split('\n').slice(0, -1).entries()) {
    try {
      const { peer, units, signature } = readAttestation(line, at + 1, verify);
      const signed = decodeBase64(signature, SIGNATURE_BYTES);
      if (!signed || units.some(([unit, digest]) => digests.get(unit) !== digest)) continue;
      const made = units.map(([unit, digest]) => ({ unit, digest: Uint8Array.fromHex(digest) }));
      run.onAttested?.({ peer, made, signature: signed });
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      return;
    }
  }
}
