/** Scores the outputs of a release, on whichever machines they are. */

import type { CheckedScore } from '../../../proto/events/score.ts';
import { exitCodes, FaultError, isOneOf } from '../../../proto/fault.ts';
import type { LockedOutput, PureLock } from '../../../proto/formats/lockfile.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { calibrationFaults } from '../../core/calibration/faults.ts';
import { checkpointFaults } from '../../core/checkpoint/faults.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import { findOverflows, mergeOverflows } from '../../core/importance/overflow.ts';
import { bytesOf } from '../../core/mix/targets.ts';
import { modelFaults } from '../../core/models/faults.ts';
import { quantizedReference } from '../../core/models/from-gguf/gguf-checkpoint.ts';
import { ggufModelFaults } from '../../core/models/gguf-faults.ts';
import { shortIds } from '../../core/plan/kept-blocks.ts';
import { isCompanion } from '../../core/plan/mmproj.ts';
import { scoreFaults } from '../../core/score/faults.ts';
import type { Source } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import type { Run } from '../runs/open-run.ts';
import { scoreWithPlainTypes } from '../runs/recommend.ts';
import type { RunResult } from '../runs/seal.ts';
import type { Scores } from '../runs/search/trial-files.ts';
import { type Scored, sealedSource } from '../score/score-files.ts';
import { RemoteOutputReader } from './remote-output-reader.ts';

type Lock = Omit<PureLock, 'files'>;

/**
 * The outputs with their scores, and with the overflows that those or the imatrix show.
 * @param existing the release that the folder had before, if it was scored on the same inputs
 */
export async function scoreOutputs(
  run: Run,
  result: RunResult,
  lock: Lock,
  existing: Lock | undefined,
): Promise<LockedOutput[]> {
  return withScores(result, lock, await findScores(run, result, lock, existing));
}

/** The same with scores that are known, by the first file of each output. */
export function withScores(
  result: RunResult,
  lock: Lock,
  scores: ReadonlyMap<string, CheckedScore | undefined>,
): LockedOutput[] {
  return lock.outputs.map((output) => {
    const name = result.blocks.outputs.find(({ file }) => file === output.file)?.name;
    const parts = result.blocks.outputs.filter((part) => part.name === name);
    if (parts[0]?.file !== output.file) return output;
    const score = scores.get(output.file);
    const types = parts.flatMap((part) => [...part.types]);
    return {
      ...output,
      score: score && { all: score.all, kinds: score.kinds, plainKld: score.plainKld },
      overflows: mergeOverflows(findOverflows(types, result.imatrix.importance), score?.overflows),
    };
  });
}

/** By the first file of each output; none, and a notice, if the model cannot be scored. */
async function findScores(
  run: Run,
  result: RunResult,
  lock: Lock,
  existing: Lock | undefined,
): Promise<ReadonlyMap<string, CheckedScore | undefined>> {
  const { outputs } = lock;
  const { report, drain } = run;
  if (run.spec.scoreChunks === undefined) return new Map();
  const byFile = new Map<string, CheckedScore | undefined>();
  const files: Scored[] = [];
  const models = result.blocks.outputs.filter(({ file }) => !isCompanion(file, lock.model.name));
  for (const type of new Set(models.map(({ name }) => name))) {
    const own = result.blocks.outputs.filter(({ name }) => name === type).map(({ file }) => file);
    const [name = ''] = own;
    const parts = outputs.filter(({ file }) => own.includes(file));
    const score = existing && reusableScore(existing, lock, own);
    if (score) {
      byFile.set(name, score);
      report({
        type: 'score',
        file: name,
        bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0),
        ...score,
        reference: quantizedReference(run.described.model),
      });
    } else {
      const use: Scored['use'] = (work) => work(sourceOf(parts, run, result));
      files.push({ name, use, outputIds: idsOf(own, result) });
    }
  }
  if (files.length === 0) return byFile;
  try {
    const scores = await scoreWithPlainTypes(run, files, result);
    for (const { name } of files) byFile.set(name, withPlainKld(name, run, result, scores));
    return byFile;
  } catch (error) {
    if (!(error instanceof FaultError) || drain.aborted) throw error;
    const { what, why, hint, exit } = error.toMessage();
    if (exit !== exitCodes.input || !isOneOf(error.kind, OF_THE_MODEL)) {
      const detail = {
        ...error.detail,
        hint: `${hint}; add --no-score to finish the release without scores`,
      };
      throw new FaultError(error.kind, detail, { cause: error });
    }
    report({
      type: 'notice',
      text: `the release has no scores: ${[what, why].filter(Boolean).join(': ')}`,
    });
    return new Map();
  }
}

// A mix has a few more keys in its header, and so has each of its parts.
const SAME_SIZE = 1.01;

/** A recipe may give the name of a type to a larger file, which proves nothing by beating that type. */
function withPlainKld(
  file: string,
  { spec }: Run,
  { blocks: { outputs } }: RunResult,
  { outputs: scores, plainTypes }: Scores,
): CheckedScore | undefined {
  const score = scores.get(file);
  const name = outputs.find((output) => output.file === file)?.name ?? '';
  const plain = plainTypes?.find((each) => each.name === spec.plainTypes.get(name)?.name);
  const bytes = bytesOf(outputs.filter((output) => output.name === name));
  const isFair = score && plain && bytes <= SAME_SIZE * plain.bytes;
  return isFair ? { ...score, plainKld: plain.kld } : score;
}

/** Undefined if a part is on another machine: this one would have to store its layers of all files at once. */
function idsOf(
  files: readonly string[],
  { blocks: { plan }, files: { left } }: RunResult,
): Scored['outputIds'] {
  if (left.outputs.some(({ file }) => files.includes(file))) return undefined;
  return shortIds(plan, files);
}

function reusableScore(
  existing: Lock,
  lock: Lock,
  files: readonly string[],
): LockedOutput['score'] {
  const [before, now] = [existing, lock].map(({ outputs }) =>
    outputs.filter(({ file }) => files.includes(file)),
  );
  const [first] = before ?? [];
  // Its overflows may come from an imatrix that the release no longer has.
  if (first?.overflows !== undefined) return undefined;
  const tensorsOf = (parts: readonly LockedOutput[] = []) =>
    canonicalJson(parts.map(({ tensors }) => tensors));
  return tensorsOf(before) === tensorsOf(now) ? first?.score : undefined;
}

/** Errors in the config, tensors, metadata, purpose or vocabulary: the same on every machine, every time. */
const OF_THE_MODEL = [
  ...[checkpointFaults, modelFaults, ggufModelFaults].flatMap(Object.values),
  ...[scoreFaults.unscorable, calibrationFaults.vocabulary, handledFaults.badTemplate],
];

/** The parts of one output, whose digests are known. */
function sourceOf(
  parts: readonly LockedOutput[],
  { spec, ports, drain }: Run,
  { files: { left } }: RunResult,
): Source {
  const far = { network: ports.network(), clock: ports.clock };
  const readers = new Map(
    left.outputs.map((output) => [output.file, new RemoteOutputReader(output, left.release, far)]),
  );
  const here = sealedSource(parts, spec.outDir, ports);
  const turn = new Mutex();
  return {
    ...here,
    path: parts.some(({ file }) => readers.has(file)) ? undefined : here.path,
    read: (file, offset, into) => {
      const reader = readers.get(file);
      return reader
        ? turn.run(() => reader.read(offset, into, drain))
        : here.read(file, offset, into);
    },
  };
}
