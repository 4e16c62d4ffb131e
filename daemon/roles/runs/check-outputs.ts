/**
 * Finds the files that are in a run's way, before any work and in a dry run. It takes no lock and changes nothing.
 *
 *   expected outputs + existing files + DIR/.quantd/outputs.json ──▶ checkOutputs ──▶ QD-6001, QD-6002 or nothing
 */

import { FaultError } from '../../../proto/fault.ts';
import type { OutputRecord, TensorInputs } from '../../../proto/formats/output-records.ts';
import { remedies } from '../../../proto/remedy.ts';
import type { Calibration } from '../../core/calibration/chunks.ts';
import { type GgufFile, parseGguf } from '../../core/gguf/reader.ts';
import type { ImportanceIndex } from '../../core/importance/entries.ts';
import { imatrixOfOutput } from '../../core/importance/importance-keys.ts';
import { hideNames, isHidden, matrixName } from '../../core/importance/text-names.ts';
import { journalOutput } from '../../core/plan/extent-journal.ts';
import { isDerivedKey, listChangedKeys, listSettings } from '../../core/plan/header-changes.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { hasTensorsOf } from '../../core/plan/previous-output.ts';
import { isSafeTypeOf } from '../../core/recipe/safe-types.ts';
import { OTHER_WEIGHTS, WITHOUT_IMATRIX, whyOtherInputs } from '../../core/run/compare-inputs.ts';
import { trialFile } from '../../core/run/disk-use.ts';
import {
  listOutputFiles,
  type OutputFileName,
  type OutputsRequest,
} from '../../core/run/outputs.ts';
import { assert } from '../../util/assert.ts';
import { inTurns } from '../../util/in-turns.ts';
import { withMatrix } from '../inputs/read-imatrix.ts';
import { refuseForeign } from '../outputs/assembler.ts';
import { readHeader } from '../outputs/find-previous.ts';
import { outputFaults } from '../shared/faults.ts';
import { copyId } from './copy-gguf.ts';
import type { Run } from './open-run.ts';
import { readRecords } from './output-records.ts';
import type { RunPorts } from './run-ports.ts';
import { digestInputs, digestMatrixInputs, listWeighted, type RunInputs } from './tensor-inputs.ts';

/** An adapter keeps its name when it is trained again, so that is the usual reason for another run's file. */
export const ADAPTER_CHANGED =
  'the adapter or an option has changed since this file was made, or another version of quantd has merged it';

type CheckedRun = RunInputs & Pick<Run, 'source' | 'ports'>;

/** A file of quantd's that has the name of an output. */
export interface ExistingOutput {
  readonly output: OutputPlan;
  readonly gguf: GgufFile;
  readonly isSealed: boolean;
  readonly record: OutputRecord | undefined;
}

/** @throws FaultError otherPlan, foreignFile */
export async function checkOutputs(run: CheckedRun): Promise<void> {
  const { spec, ports } = run;
  const { request, outDir, expected } = spec;
  if (spec.plainTypes.size > 0) await checkPart(outDir, trialFile(run.described.name), ports);
  if (request.overwrite) return;
  const named = await findOutputs(outDir, expected.named, ports);
  const isMeasured = spec.passes.calibration !== undefined;
  for (const each of named) checkTensors(isMeasured ? withUsualTypes(each) : each);
  const mixes = await findOutputs(outDir, expected.mixes.flat(), ports);
  if (mixes.length > 0) checkSizes(mixes, await listFiles(run));
  const existing = [...named, ...mixes];
  await checkInputs(run, existing);
  for (const each of existing) checkHeader(each, request, ports);
  if (spec.isRelease) await checkReleaseMatrix(run);
}

/** The files of a run, with the sizes that its mixes aim at. */
export async function listFiles({
  spec,
  ports,
}: Pick<Run, 'spec' | 'ports'>): Promise<readonly OutputFileName[]> {
  const { outputs, source, importance, expected } = spec;
  if (expected.files.every(({ mixBytes }) => mixBytes === undefined)) return expected.files;
  return await inTurns(listOutputFiles(outputs, source, importance), ports.clock);
}

/**
 * Leaves out what another version has begun, which the run starts again.
 * @throws FaultError foreignFile, or otherPlan for a file that no run of this kind has made
 */
export async function findOutputs(
  outDir: string,
  outputs: readonly OutputPlan[],
  ports: RunPorts,
): Promise<ExistingOutput[]> {
  const records = await readRecords(outDir, ports);
  const existing: ExistingOutput[] = [];
  for (const output of outputs) {
    const { file } = output;
    const there = await ports.peekOutput(outDir, file);
    try {
      refuseForeign(there, file);
      const found = there.state === 'new' ? undefined : await readHeader(there, file);
      // A damaged header is repaired, or refused, when the output is opened.
      if (found === undefined) continue;
      const [record, isSealed] = [records.get(file), there.state === 'sealed'];
      if (!isSealed && isOfOtherVersion(record, ports)) continue;
      const layout = { header: found.header, fileBytes: found.gguf.fileBytes };
      const id = journalOutput(ports.sha256, await there.readJournal());
      if (id !== undefined && id.toHex() === copyId(ports.sha256, { layout }).toHex())
        throw conflict(file, 'it was written by retouch, split or merge');
      existing.push({ output, gguf: found.gguf, isSealed, record });
    } finally {
      await there.close();
    }
  }
  return existing;
}

/** For a scratch file, which never gets its final name. @throws FaultError foreignFile */
export async function checkPart(outDir: string, file: string, ports: RunPorts): Promise<void> {
  const there = await ports.peekOutput(outDir, file);
  await there.close();
  if (there.foreignPart === undefined) return;
  throw new FaultError(outputFaults.foreignFile, {
    file: there.foreignPart,
    remedies: [remedies.moveFile, remedies.folder],
  });
}

export function isOfOtherVersion(record: OutputRecord | undefined, { command }: RunPorts): boolean {
  return record !== undefined && command !== undefined && record.version !== command.version;
}

/** @throws FaultError otherPlan */
export function checkTensors({ output, gguf }: ExistingOutput): void {
  if (!hasTensorsOf(gguf, output)) throw conflict(output.file, 'it has different tensors');
}

/** Only the pass shows whether the file needs its larger types against an overflow. */
function withUsualTypes(existing: ExistingOutput): ExistingOutput {
  const { output, gguf } = existing;
  const tensors = gguf.tensors.map((tensor) => {
    const usual = output.types.get(tensor.name);
    return usual !== undefined && isSafeTypeOf(usual, tensor.type)
      ? { ...tensor, type: usual }
      : tensor;
  });
  return { ...existing, gguf: { ...gguf, tensors } };
}

/** Mixes of nearly the same size have the same name. */
function checkSizes(mixes: readonly ExistingOutput[], files: readonly OutputFileName[]): void {
  for (const { file, mixBytes } of files) {
    const recorded = mixes.find(({ output }) => output.file === file)?.record?.mixBytes;
    if (recorded !== undefined && mixBytes !== undefined && recorded !== mixBytes)
      throw conflict(file, `it is a mix of ${recorded} bytes, but this run asks for ${mixBytes}`);
  }
}

async function checkInputs(run: CheckedRun, existing: readonly ExistingOutput[]): Promise<void> {
  const { spec, ports } = run;
  const recorded = existing.filter(({ record }) => record?.inputs !== undefined);
  for (const each of existing) {
    const isOwn =
      each.record?.command === ports.command?.digest && !isOfOtherVersion(each.record, ports);
    if (!recorded.includes(each) && !isOwn) checkImatrixKeys(run, each);
  }
  // The weights are hashed only if there is something to compare them with.
  if (recorded.length === 0) return;
  const given = spec.calibration === undefined ? spec.importance : undefined;
  const outputs = recorded.map(withItsTypes);
  const wanted = await digestInputs(run, outputs, given);
  for (const [at, { output, record }] of recorded.entries()) {
    assert(record?.inputs !== undefined && wanted[at] !== undefined, 'both have inputs');
    const why = whyOtherInputs(record.inputs, wanted[at]);
    const isRetrained = run.source.merged !== undefined && why === OTHER_WEIGHTS;
    if (why !== undefined) throw conflict(output.file, isRetrained ? ADAPTER_CHANGED : why);
  }
}

/** The types of a mix are not known before its search, which finds the file's again if the inputs are the same. */
function withItsTypes({ output, gguf }: ExistingOutput): OutputPlan {
  return { ...output, types: new Map(gguf.tensors.map(({ name, type }) => [name, type])) };
}

/** Without a record of its inputs, only the header says how a file was calibrated. */
function checkImatrixKeys(run: CheckedRun, existing: ExistingOutput): void {
  const { output, gguf } = existing;
  if (listWeighted(run, withItsTypes(existing)).length === 0) return;
  if (!gguf.metadata.some(({ key }) => key.startsWith('quantize.imatrix.')))
    throw conflict(output.file, WITHOUT_IMATRIX);
  const isStep = (key: string): boolean => key.startsWith('quantd.');
  if (listChangedKeys(gguf, parseHeader(output)).some(isStep))
    throw conflict(output.file, 'it was scaled or refined in another way');
  const covered = imatrixOfOutput(gguf.metadata);
  if (covered !== undefined && run.text !== undefined)
    checkCovered(output.file, covered, run.text.calibration);
}

/** A finished file may get a new header, but must not lose what its user has set. @throws FaultError otherPlan */
function checkHeader(
  { output, gguf, isSealed, record }: ExistingOutput,
  request: OutputsRequest,
  { command }: RunPorts,
): void {
  if (!isSealed) return;
  const { file } = output;
  const wanted = parseHeader(output);
  const changed = listChangedKeys(gguf, wanted);
  if (request.keepExisting) {
    const key = [...changed, ...listChangedKeys(wanted, gguf)].find((each) => !isDerivedKey(each));
    if (key !== undefined) throw conflict(file, `its header has another ${key}`);
  }
  const given = listSettings(request);
  // Without a list, any key may have been set by hand, unless this very command has made the file.
  const isUnknown = record?.settings === undefined && record?.command !== command?.digest;
  const maybeSet = (key: string): boolean =>
    isUnknown ? !isDerivedKey(key) : record?.settings?.includes(key) === true;
  const lost = changed.find((key) => maybeSet(key) && !given.includes(key));
  if (lost === undefined) return;
  const why = `it would lose its value of ${lost}, which this command does not set`;
  const hint = 'repeat the option that has set it, or add --overwrite to replace the file';
  throw new FaultError(outputFaults.otherPlan, { file, why, hint });
}

function parseHeader({ file, layout }: OutputPlan): GgufFile {
  const parsed = parseGguf(file, layout.fileBytes, layout.header);
  assert(parsed.kind === 'gguf', 'an output has its whole header');
  return parsed.gguf;
}

/** A release has a single imatrix, whereas other folders keep one for each calibration. */
async function checkReleaseMatrix({
  spec,
  described,
  text,
  digests,
  ports,
}: CheckedRun): Promise<void> {
  const { calibration, outDir: directory } = spec;
  if (calibration === undefined || text === undefined) return;
  const digestOwn = async () =>
    digestMatrixInputs(calibration, { described, text }, await digests(), ports);
  await checkMatrix(
    { directory, file: matrixName(described.name) },
    text.calibration,
    digestOwn,
    ports,
  );
}

/**
 * Refuses before the calibration what `writeImatrix` would refuse after it.
 * @throws FaultError otherPlan, foreignFile
 */
export async function checkMatrix(
  { directory, file }: { readonly directory: string; readonly file: string },
  calibration: Calibration,
  digestOwn: () => Promise<TensorInputs>,
  ports: RunPorts,
): Promise<void> {
  const there = await ports.peekOutput(directory, file);
  await there.close();
  if (there.state === 'new' || there.state === 'partial') return;
  // A copy of the same imatrix is no obstacle, whoever has made it.
  if (there.foreignPart !== undefined) refuseForeign(there, file);
  const record =
    there.state === 'sealed' ? (await readRecords(directory, ports)).get(file) : undefined;
  if (record?.inputs === undefined) {
    const at = { path: `${directory}/${file}`, file };
    return checkCovered(
      file,
      await withMatrix(ports.openFile, at, async ({ index }) => index),
      calibration,
    );
  }
  const why = whyOtherInputs(record.inputs, await digestOwn());
  if (why !== undefined) throw conflict(file, why);
}

/** Judges by the texts that the file names; whether it names them does not count. */
function checkCovered(
  file: string,
  found: Pick<ImportanceIndex, 'datasets' | 'chunks'>,
  { chunks, reserve, datasets }: Calibration,
): void {
  // Chunks of the reserve may have been added.
  const isMore = reserve.length > 0 && found.chunks > chunks.length;
  const [there = '', wanted = ''] = [found.datasets[0], datasets[0]];
  const isSameText = there === wanted || isHidden(there) !== isHidden(wanted);
  if (isSameText && (found.chunks === chunks.length || isMore)) return;
  // The log keeps this, and the file may name a private text.
  const [text] = hideNames(found.datasets);
  throw conflict(
    file,
    `it covers ${found.chunks} chunks of ${text}, but this run uses ${chunks.length} of ${wanted}`,
  );
}

function conflict(file: string, why: string): FaultError {
  return new FaultError(outputFaults.otherPlan, { file, why });
}
