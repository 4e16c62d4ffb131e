/**
 * Builds the MTP head of a release, from its own source.
 *
 *   --mtp ──▶ planHead: does it fit model and folder ──▶ makeHead: a run of its own ──▶ its lines for the lockfile
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import {
  type QuantizeRequest,
  quantizeRequest,
  type ReleaseRequest,
} from '../../../proto/requests/requests.ts';
import { checkHead } from '../../core/models/families/gemma4-assistant.ts';
import { modelFaults } from '../../core/models/faults.ts';
import { describeGguf } from '../../core/models/from-gguf/gguf-model.ts';
import { headFile } from '../../core/plan/mmproj.ts';
import { type OutputPlan, planOutputs } from '../../core/plan/outputs.ts';
import { makeFaults } from '../../core/release/make-faults.ts';
import type { Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { type DescribedSource, describeSource } from '../inputs/describe-source.ts';
import { wantedFiles } from '../inputs/fingerprint.ts';
import { openGguf } from '../inputs/open-gguf.ts';
import { openRecipe } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { checkTensors, findOutputs } from '../runs/check-outputs.ts';
import { filesOf, findDisk, requireSpace } from '../runs/disk-space.ts';
import { openRun, type Run } from '../runs/open-run.ts';
import { findDestination } from '../runs/output-paths.ts';
import { finishRun, makeOutputs } from '../runs/run.ts';
import type { LaterOutput, RunContext, RunPorts } from '../runs/run-ports.ts';
import type { RunResult } from '../runs/seal.ts';
import { selectCommand } from '../runs/select-outputs.ts';
import { readHeaders, type Session, withSession } from '../runs/session.ts';
import type { ExistingPorts } from './existing-release.ts';
import { evenPieces, hashPieces } from './hash-pieces.ts';
import { withFile } from './release-documents.ts';
import { type InputPorts, ReleaseInputs } from './release-inputs.ts';

export interface PlannedHead extends LaterOutput {
  readonly request: QuantizeRequest;
}

interface ReleaseFolder {
  readonly described: DescribedSource;
  readonly outDir: string;
}

export interface LockedHead {
  readonly source: PureLock['source'];
  readonly outputs: PureLock['outputs'];
}

/**
 * Reads only headers, so that a wrong head is refused before hours are spent on the model.
 * @throws FaultError otherHead, a fault of the head's source, or as preflight
 */
export async function planHead(
  { mtp, hub, keepSource, overwrite, dryRun }: ReleaseRequest,
  { described, outDir }: ReleaseFolder,
  ports: RunPorts,
  { drain }: Pick<RunContext, 'drain'>,
): Promise<PlannedHead | undefined> {
  if (mtp === undefined) return undefined;
  const request = quantizeRequest.parse({
    ...{ kind: 'quantize', source: mtp, hub, keepSource, overwrite, out: outDir },
    // A worse head proposes worse tokens, and this one is small beside its model.
    types: ['Q8_0'],
    // Neither depends on where the head's source is.
    name: `${described.name}-assistant`,
    file: headFile(described.name),
  });
  return await withHeadSource(request, ports, drain, async (source) => {
    const head = await describeSource(source, request, ports, drain);
    checkHead(head.model, described.model);
    const { recipe } = await openRecipe(request, ports);
    const options = { ...optionsOf(request), importance: undefined };
    const outputs = planOutputs(head.model, head.name, recipe.outputs, options);
    const [plan] = outputs;
    assert(plan !== undefined, 'a type has its output');
    const needs = await needsOf({ source, described: head, outDir, ports }, plan);
    for (const there of request.overwrite ? [] : await findOutputs(outDir, outputs, ports))
      checkTensors(there);
    if (!dryRun) {
      const disk = await findDisk(outDir, ports);
      requireSpace([{ name: 'outputs', bytes: needs.bytesOn(), disk }]);
    }
    const { file, ftype, layout, bitsPerWeight } = plan;
    const sizes = { bytes: layout.fileBytes, bitsPerWeight, bytesDone: 0, fallbacks: 0 };
    const output = { file, ftype: ftype.name, ...sizes };
    return { request, output, ...needs };
  });
}

async function needsOf(
  { source, described, outDir, ports }: ReleaseFolder & Pick<Session, 'source' | 'ports'>,
  output: OutputPlan,
): Promise<Omit<PlannedHead, 'request' | 'output'>> {
  const files = wantedFiles(described.model, described.files);
  const sourceBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
  const downloadBytes = (await source.remote?.missingBytes(files.map(({ file }) => file))) ?? 0;
  const space = await ports.freeSpaceOf(outDir, filesOf([output]));
  const data = await ports.freeSpaceOf(ports.dataDirectory, []);
  const missing = Math.max(0, output.layout.fileBytes - (space?.allocatedBytes ?? 0));
  const bytesOn = (disk = space?.disk): number =>
    (disk === space?.disk ? missing : 0) + (disk === data?.disk ? downloadBytes : 0);
  return { part: 'MTP head', sourceBytes, downloadBytes, bytesOn };
}

async function withHeadSource<Result>(
  request: QuantizeRequest,
  ports: RunPorts,
  signal: AbortSignal,
  use: (source: Source) => Promise<Result>,
): Promise<Result> {
  try {
    const source = await ports.openSource(request.source, { ...request, signal });
    try {
      return await use(source);
    } finally {
      await source.remote?.forget(true);
      await source.close();
    }
  } catch (cause) {
    if (!(cause instanceof FaultError) || cause.kind === modelFaults.otherHead) throw cause;
    // The same error could come from the model.
    const why = ['of --mtp', cause.detail.why].filter(Boolean).join(': ');
    throw new FaultError(cause.kind, { ...cause.detail, why }, { cause });
  }
}

/** With `--overwrite` deletes the head that is there. Never rejects: `makeHead` will hit the same error. */
export async function clearHead(
  { request, output: { file } }: PlannedHead,
  { openFolder }: Pick<RunPorts, 'openFolder'>,
): Promise<void> {
  if (!request.overwrite) return;
  const folder = openFolder(request.out);
  await Promise.allSettled([folder.remove(file), folder.remove(`${file}.part`)]);
}

/** @param lockOf gives the lines of the sealed file, while its source is still open */
export async function makeHead(
  { request }: PlannedHead,
  ports: RunPorts & InputPorts,
  context: { readonly report: Report; readonly drain: AbortSignal },
  lockOf: (run: Run, result: RunResult, files: PureLock['source']['files']) => Promise<LockedHead>,
): Promise<LockedHead> {
  const { report, drain } = context;
  const inputs = new ReleaseInputs({ ...request, kind: 'release' }, false, ports, context);
  // The release has one plan and one end.
  const tell: Report = (event) => {
    if (['output', 'progress', 'notice', 'mismatch'].includes(event.type)) report(event);
  };
  return await withSession(request, { ports, report: tell, drain }, async (session) => {
    const described = await readHeaders(session);
    const destination = findDestination(request, ports);
    const run = await openRun(
      session,
      await selectCommand(session, request, described, destination),
    );
    const result = await makeOutputs(run);
    const files = await inputs.sourceFiles(run.source, result.blocks.plan.fileDigests, undefined);
    const lines = await lockOf(run, result, files);
    await finishRun(run, result);
    return lines;
  });
}

/**
 * The head of a release stays in it until the publisher deletes the file.
 * @param lock of a folder that has that file, finished or not
 * @throws FaultError keptHead if it is not the file of the lockfile, or does not fit the model
 */
export async function keptHead(
  lock: PureLock,
  { described, outDir }: ReleaseFolder,
  ports: RunPorts & ExistingPorts,
  signal: AbortSignal,
): Promise<LockedHead | undefined> {
  const file = headFile(lock.model.name);
  const output = lock.outputs.find((each) => each.file === file);
  if (lock.mtp === undefined || output === undefined) return undefined;
  const folder = await ports.openRelease(outDir);
  if (!(await folder.list()).some((entry) => entry.file === file)) {
    throw new FaultError(makeFaults.keptHead, { file: `${file}.part`, why: 'it is unfinished' });
  }
  const context = { onBytes: () => undefined, signal };
  const digest = await withFile(folder, file, (it) =>
    hashPieces(it, evenPieces(it.bytes), context),
  );
  if (digest.toHex() !== output.sha256) {
    throw new FaultError(makeFaults.keptHead, { file, why: 'it does not match the lockfile' });
  }
  // With --overwrite the model may be another one.
  const source = await ports.openSource(`${outDir}/${file}`, { signal });
  try {
    checkHead(describeGguf(await openGguf(source, file, signal)), described.model);
  } catch (cause) {
    if (!(cause instanceof FaultError)) throw cause;
    throw new FaultError(makeFaults.keptHead, { file, why: cause.detail.why }, { cause });
  } finally {
    await source.close();
  }
  return { source: lock.mtp, outputs: [output] };
}
