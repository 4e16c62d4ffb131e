/**
 * Fetches sealed outputs from other machines into the coordinator's folder, or leaves them remote.
 *
 *   RemoteAssembler (sealed) ──▶ its bytes, extent by extent ──▶ <file>.part ──▶ verified ──▶ <file>
 *
 * One file at a time, so that only one takes space on two disks. A journal lists what has arrived, so an
 * interrupted run resumes collecting.
 */

import { FaultError, reasonOf } from '../../../proto/fault.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { Clock, Kernels, Network, OutputDirectory } from '../../ports/index.ts';
import { outputFaults, runFaults } from '../shared/faults.ts';
import type { Progress } from '../shared/progress.ts';
import { retry } from '../shared/retry.ts';
import { Assembler, COMMIT_BYTES } from './assembler.ts';
import { assemblyFaults } from './assembly-faults.ts';
import type { OpenedAssemblers } from './open-assemblers.ts';
import type { PlacementRecord } from './placement-record.ts';
import type { RemoteAssembler } from './remote-assembler.ts';

export interface CollectParts {
  readonly network: Pick<Network, 'pull'>;
  readonly directory: OutputDirectory;
  readonly overwrite: boolean;
  readonly kernels: Pick<Kernels, 'sha256'>;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly progress: Pick<Progress, 'add'>;
  /** Ends the collection early; what has arrived is kept. */
  readonly drain: AbortSignal;
}

/** An output that another machine has sealed, with the digest that it reports. */
type SealedOutput = Pick<RemoteAssembler, 'output' | 'at' | 'sha256' | 'peer' | 'name'>;

// While one extent is written, the next ones arrive.
const LANES = 4;
const VERIFY_ATTEMPTS_MAX = 3;
// Long enough for a machine to restart.
const PULL_TRIES = { attempts: 12, pauseMs: 5000 };

/**
 * Fetches an output and gives it its name.
 * @throws FaultError `otherBytes` if it does not match its digest; `interrupted`
 */
export async function collectOutput(remote: SealedOutput, parts: CollectParts): Promise<void> {
  const { directory, overwrite, sha256, drain } = parts;
  const assembler = await Assembler.open(remote.output, overwrite, { directory, sha256 });
  try {
    await pullAndVerify(assembler, remote, parts).catch((error: unknown) => {
      throw drain.aborted ? new FaultError(runFaults.interrupted, { why: 'collecting' }) : error;
    });
    if (assembler.digestRead === remote.sha256) {
      await assembler.seal();
      return;
    }
  } finally {
    await assembler.close();
  }
  // Nothing of the file can be trusted: the next run fetches all of it.
  const { file, layout } = remote.output;
  await (await directory.open(file, layout.fileBytes, { overwrite: true })).close();
  throw new FaultError(assemblyFaults.otherBytes, { file, why: remote.name });
}

async function pullAndVerify(
  assembler: Assembler,
  remote: SealedOutput,
  parts: CollectParts,
): Promise<void> {
  const { progress, drain } = parts;
  for (let attempt = 1; ; attempt++) {
    await pullMissing(assembler, remote, parts);
    drain.throwIfAborted();
    const lost = await assembler.verify((bytes) => progress.add(bytes), drain);
    if (lost.length === 0) return;
    if (attempt < VERIFY_ATTEMPTS_MAX) continue;
    throw new FaultError(outputFaults.keepsFailing, { file: remote.output.file });
  }
}

async function pullMissing(
  assembler: Assembler,
  remote: SealedOutput,
  parts: CollectParts,
): Promise<void> {
  const { kernels, progress, drain } = parts;
  const { extents } = remote.output;
  const missing = [...extents.keys()].filter((extent) => !assembler.hasExtent(extent)).reverse();
  const lane = async (): Promise<void> => {
    for (
      let extent = missing.pop();
      extent !== undefined && !drain.aborted;
      extent = missing.pop()
    ) {
      const { offset = 0, bytes = 0 } = extents[extent] ?? {};
      const into = new Uint8Array(bytes);
      await pullPart(remote, offset, into, parts);
      if (drain.aborted) return;
      await assembler.write(extent, into, await kernels.sha256(into));
      if (assembler.bytesPending >= COMMIT_BYTES) await assembler.commit();
      progress.add(bytes);
    }
  };
  try {
    await Promise.all(Array.from({ length: LANES }, lane));
  } finally {
    // What has arrived stays, whatever ended the collection.
    missing.length = 0;
    await assembler.commit();
  }
}

async function pullPart(
  remote: SealedOutput,
  offset: number,
  into: Uint8Array,
  { network, clock, drain }: CollectParts,
): Promise<void> {
  const { id } = remote.output;
  const blob = { kind: 'output', run: remote.at.release, id, offset, bytes: into.length } as const;
  const pull = () => network.pull([remote.peer], blob, into, { signal: drain });
  try {
    await retry(pull, clock, drain, PULL_TRIES);
  } catch (error) {
    if (drain.aborted) return;
    const why = `${remote.name}: ${reasonOf(error)}`;
    throw new FaultError(assemblyFaults.away, { file: remote.output.file, why });
  }
}

interface FinishParts extends CollectParts {
  readonly record: PlacementRecord;
  readonly progress: Pick<Progress, 'add' | 'begin'>;
}

interface FinishEvents {
  /** Called when an output has reached its final location: this machine, or the named one. */
  readonly onOutput: (index: number, sha256: string, machine?: string, path?: string) => void;
  readonly onNotice: (text: string) => void;
}

/**
 * Fetches every sealed output of other machines, or leaves all where they are.
 * @throws FaultError as `collectOutput`
 */
export async function finishOutputs(
  opened: OpenedAssemblers,
  keepsOutputsRemote: boolean,
  parts: FinishParts,
  { onOutput, onNotice }: FinishEvents,
): Promise<void> {
  const { progress, record } = parts;
  const remotes = opened.remotes();
  const forget = async (remote: RemoteAssembler): Promise<void> => {
    const { file } = remote.output;
    if (await remote.end(true)) await record.remove(remote.output);
    else onNotice(`${remote.name} may still have a copy of ${file}, which is now on this machine`);
  };
  if (!keepsOutputsRemote && remotes.length > 0) {
    // Each byte is fetched and then verified.
    const bytes = remotes.reduce((sum, { remote }) => sum + remote.output.layout.fileBytes, 0);
    progress.begin('collect', 2 * bytes);
  }
  for (const { index, remote } of remotes) {
    if (keepsOutputsRemote) {
      onOutput(index, remote.sha256, remote.name, remote.path);
      await remote.end(false);
      continue;
    }
    await collectOutput(remote, parts);
    onOutput(index, remote.sha256);
    await forget(remote);
  }
  for (const leftover of opened.leftovers()) await leftover.end(true);
  await record.dropWhereEmpty();
}
