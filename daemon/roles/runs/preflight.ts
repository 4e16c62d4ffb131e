/**
 * Rejects a run that could not finish, before any slow step.
 *
 *   outputs as they will be ──▶ preflight ──▶ may they be written there, is another run's file in the way,
 *                                              is there space for them and all else that the run writes
 *
 * A run that passes may still be refused later: existing outputs are compared completely once the
 * importance is known. Read next: run-importance.ts.
 */

import { compatVersionOf } from '../../../proto/corrections.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { ModelRequest } from '../../../proto/requests/requests.ts';
import { missingSpace, type WrittenPart } from '../../core/estimate/disk-space.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { mixFaults } from '../../core/mix/faults.ts';
import { unmeasuredMix } from '../../core/mix/finalists.ts';
import { FINALIST_NAMES, FINALISTS_MAX } from '../../core/mix/probes.ts';
import { bytesOf, type Mixing, type Target, targetsOf } from '../../core/mix/targets.ts';
import { forwardOf } from '../../core/models/families.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { checkRefinable } from '../../core/recipe/refined.ts';
import { whyNotScored } from '../../core/score/comparable.ts';
import { assert } from '../../util/assert.ts';
import { modelRead } from '../inputs/describe-source.ts';
import { wantedFiles } from '../inputs/fingerprint.ts';
import { measuredOf } from '../measure/measure-source.ts';
import type { BeginningMeasurement } from '../measure/prepare-measure.ts';
import { hasOtherTensors } from '../outputs/find-previous.ts';
import { outputFaults } from '../shared/faults.ts';
import { findExisting, hasOtherSize, recordOutputs, type WantedFile } from './output-records.ts';
import type { Run, RunPorts } from './run-ports.ts';

/**
 * @returns the sizes of all that the run writes, so that the caller can add more
 * @throws FaultError notEnoughDisk, foreignFile, otherPlan, or a fault of the disk
 */
export async function preflight(
  run: Run,
  importance: Importance | undefined,
): Promise<readonly WrittenPart[]> {
  const { request, place, streaming, ports } = run;
  const outputs = run.outputsWith(importance);
  // A stream checks its own space, if it turns out to have work to do.
  const parts = [
    await outputsPart(run, outputs),
    ...(streaming ? [] : await sourceParts(run, ports)),
  ];
  parts.push(...(await headParts(run)));
  requireSpace(parts);
  const directory = await ports.openOutputs(place);
  try {
    for (const { file, layout } of request.overwrite ? [] : outputs) {
      const there = await directory.open(file, 0, { overwrite: false });
      try {
        if (there.state === 'foreign') throw new FaultError(outputFaults.foreignFile, { file });
        if (there.state !== 'new' && (await hasOtherTensors(there, { file, layout }))) {
          throw new FaultError(outputFaults.otherPlan, { file, why: 'it has different tensors' });
        }
      } finally {
        await there.close();
      }
    }
    const wanted = wantedOutputs(run, importance);
    if (!request.overwrite) await checkMixes(run, wanted);
    const compatVersion = compatVersionOf(run.described.corrections);
    await recordOutputs(place, wanted, { ...request, compatVersion }, ports);
  } finally {
    await directory.close();
  }
  return parts;
}

/** The files of a run's outputs and mixes, whose names are known before any search. */
export function wantedOutputs(run: Run, importance: Importance | undefined): WantedFile[] {
  const { request } = run;
  const named = run.outputsWith(importance).map(({ file }) => ({ file }));
  const sizes = request.kind === 'quantize' ? request.sizes : undefined;
  if (importance === undefined || sizes === undefined) return named;
  const { mixing, targets } = mixingOf(run, importance);
  const mixes = targets.flatMap((target, index) => {
    // The size of a type follows from the header, which a later run may change.
    const mixBytes = 'type' in (sizes[index] ?? {}) ? undefined : target.bytes;
    // Each mix and its refined twin is an output of its own.
    const files = run.withMixes([unmeasuredMix(target, mixing)]).outputsWith(importance);
    const own = files.filter(({ file }) => !named.some((other) => other.file === file));
    return own.flatMap(({ name, file }) => {
      const parts = own.filter((other) => other.name === name);
      return parts[0]?.file === file ? [{ file, mixBytes, parts: parts.length }] : [];
    });
  });
  return [...named, ...mixes];
}

/** Mixes of nearly the same size have the same name. @throws FaultError otherPlan */
async function checkMixes({ place, ports }: Run, wanted: readonly WantedFile[]): Promise<void> {
  const existing = await findExisting(place, wanted, ports);
  for (const { file, mixBytes } of wanted) {
    const record = existing.get(file)?.record;
    if (record === undefined || !hasOtherSize(record, { mixBytes })) continue;
    const why = `it is a mix of ${record.mixBytes} bytes, but this run asks for ${mixBytes}`;
    throw new FaultError(outputFaults.otherPlan, { file, why });
  }
}

export function isSearched(request: ModelRequest): boolean {
  return request.kind === 'quantize' && request.sizes !== undefined;
}

export function isScored({ request, isRelease }: Run): boolean {
  if (request.kind !== 'quantize' || request.scoreChunks === undefined) return false;
  return isRelease || request.best === true;
}

/** Outputs of the sizes that a search will find types for. */
export function mixesOf(run: Run, importance: Importance | undefined): OutputPlan[] {
  if (importance === undefined || !isSearched(run.request)) return [];
  const { mixing, targets } = mixingOf(run, importance);
  return targets.flatMap((target) => mixing.plan(unmeasuredMix(target, mixing)));
}

/** @throws FaultError if no mix can be searched for, none has a size of the request, or nothing can be refined */
export function mixingOf(run: Run, importance: Importance): { mixing: Mixing; targets: Target[] } {
  const { request, described, outputsWith } = run;
  assert(request.kind === 'quantize', 'only a quantization has sizes');
  const isPruned = described.model.tensors.length < described.whole.tensors.length;
  const why = isPruned
    ? 'with --prune-layers it is a different model'
    : whyNotScored(described.whole);
  if (why !== undefined) throw new FaultError(mixFaults.unmixable, { why });
  const forward = forwardOf(measuredOf(described));
  const plan: Mixing['plan'] = (output) => outputsWith(importance, output);
  const mixing = {
    model: described.model,
    forward,
    importance,
    corrections: described.corrections,
    plan,
  };
  const sizes = request.sizes?.map((size) => ({ method: request.method, ...size }));
  const targets = targetsOf(sizes ?? [], mixing);
  if (request.refine && !outputsWith(importance).some(({ isRefined }) => isRefined))
    checkRefinable(targets.map((target) => unmeasuredMix(target, mixing)));
  return { mixing, targets };
}

/** The mixes of a run, or the finalists of one of them if those are larger. @throws as mixingOf */
export async function searchParts(
  run: Run,
  importance: Importance,
): Promise<readonly WrittenPart[]> {
  if (!isSearched(run.request)) return [];
  const { mixing, targets } = mixingOf(run, importance);
  const files = targets.flatMap((target) => mixing.plan(unmeasuredMix(target, mixing)));
  if (run.streaming) return [{ ...(await outputsPart(run, files)), name: 'mixes' }];
  const space = await run.ports.freeSpaceOf(run.place, filesOf(files));
  // With a file of a mix there, its search has ended.
  if (space?.allocatedBytes) return [];
  const sizes = targets.map(({ bytes }) => bytes);
  const begun = await run.ports.freeSpaceOf(run.place, filesOf(finalistFiles(run)));
  const most = Math.max(FINALISTS_MAX * Math.max(...sizes), bytesOf(files));
  const bytes = Math.max(0, most - (begun?.allocatedBytes ?? 0));
  return [{ name: 'finalists', bytes, disk: await diskOf(run.place, run.ports) }];
}

export function finalistFiles({ described }: Run): { readonly file: string }[] {
  return FINALIST_NAMES.map((name) => ({ file: `${described.name}-${name}.gguf` }));
}

/** @throws FaultError notEnoughDisk */
export function requireSpace(parts: readonly WrittenPart[]): void {
  const why = missingSpace(parts);
  if (why !== undefined) throw new FaultError(outputFaults.notEnoughDisk, { why });
}

/** The files that a measurement stores, and the matrix that it writes into `place`. */
export async function measuringParts(
  place: string,
  { sumsBytes, matrixBytes }: BeginningMeasurement,
  ports: RunPorts,
): Promise<readonly WrittenPart[]> {
  return [
    { name: 'sums', bytes: sumsBytes, disk: await diskOf(ports.dataDirectory, ports) },
    { name: 'matrix', bytes: matrixBytes, disk: await diskOf(place, ports) },
  ];
}

/** The part of a source that is still to be downloaded. */
export async function sourceParts(
  { request, described, source }: Pick<Run, 'described' | 'source'> & { request: ModelRequest },
  ports: RunPorts,
): Promise<readonly WrittenPart[]> {
  // As open-proof.ts decides: each machine downloads its own part, and none all of it.
  const isApart =
    request.keepSource !== true &&
    source.merged === undefined &&
    !isSearched(request) &&
    (ports.network()?.peers().length ?? 0) > 0;
  if (source.remote === undefined || isApart) return [];
  const files = wantedFiles(modelRead(described), described.files).map(({ file }) => file);
  const bytes = await source.remote.missingBytes(files);
  return [{ name: 'SOURCE', bytes, disk: await diskOf(ports.dataDirectory, ports) }];
}

/** On the disk of the outputs, and on that of downloads. */
async function headParts({ head, place, ports }: Run): Promise<WrittenPart[]> {
  if (head === undefined) return [];
  const [own, data] = [await diskOf(place, ports), await diskOf(ports.dataDirectory, ports)];
  const disks = own?.id === data?.id ? [own] : [own, data];
  return disks.map((disk) => ({ name: 'MTP head', bytes: head.bytesOn(disk?.id), disk }));
}

export async function diskOf(
  directory: string,
  { freeSpaceOf }: RunPorts,
): Promise<WrittenPart['disk']> {
  const space = await freeSpaceOf(directory, []);
  return space && { id: space.disk, freeBytes: space.freeBytes };
}

export async function outputsPart(
  { request, place, ports }: Run,
  outputs: readonly OutputPlan[],
): Promise<WrittenPart> {
  const space = await ports.freeSpaceOf(place, filesOf(outputs));
  const all = outputs.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
  const bytes = isLeft({ request }) ? 0 : Math.max(0, all - (space?.allocatedBytes ?? 0));
  return { name: 'outputs', bytes, disk: space && { id: space.disk, freeBytes: space.freeBytes } };
}

/** The names of all files that may have blocks of these outputs, earlier names included. */
export function filesOf(outputs: readonly Pick<OutputPlan, 'file' | 'previousFiles'>[]): string[] {
  return outputs.flatMap(({ file, previousFiles = [] }) => [
    ...[file, `${file}.next`],
    ...previousFiles.map((previous) => `${previous}.part`),
  ]);
}

/** Whether the outputs go to the disks of all machines and stay there. */
export function isLeft({ request }: Pick<Run, 'request'>): boolean {
  return request.kind === 'quantize' && request.assembly === 'left';
}
