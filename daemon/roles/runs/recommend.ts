/** Ends a run of `--best` with the file to use, its score, and the command that runs it. */

import type { CheckedScore, Recommendation } from '../../../proto/events/score.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { MixSize } from '../../../proto/requests/requests.ts';
import { adviceOn } from '../../core/advice/best-file.ts';
import { findOverflows, mergeOverflows } from '../../core/importance/overflow.ts';
import { shortIds } from '../../core/plan/kept-blocks.ts';
import { isCompanion, mmprojFile } from '../../core/plan/mmproj.ts';
import { knownOf, type Scored, scoreFiles, sealedSource } from '../score/score-files.ts';
import { Progress } from '../shared/progress.ts';
import type { Made } from './make-outputs.ts';
import type { Weighed } from './run-importance.ts';
import type { PlannedRun } from './run-ports.ts';

type FinishedRun = PlannedRun & Made & Weighed;

type Scores = ReadonlyMap<string, CheckedScore | undefined>;

/**
 * @param asked the sizes of the command, which the request no longer has
 * @param known the scores of a release, by the first file of each output
 */
export async function recommend(
  made: FinishedRun,
  asked: readonly MixSize[] = [],
  known?: Scores,
): Promise<void> {
  const { request, described, report } = made;
  if (request.kind !== 'quantize' || !request.best) return;
  const scores = known ?? (await scoresOf(made, request.scoreChunks));
  const files = outputsOf(made).map(({ name, ftype, bitsPerWeight, parts, file }) => ({
    name,
    ftype: ftype.name,
    path: outputPath(made, file),
    bytes: parts.reduce((sum, { layout }) => sum + layout.fileBytes, 0),
    bitsPerWeight,
    types: parts.flatMap(({ types }) => [...types]),
    score: scores.get(file),
  }));
  const checked = files.map((file) => ({
    ...file,
    overflows: mergeOverflows(findOverflows(file.types, made.importance), file.score?.overflows),
  }));
  const advice = adviceOn(
    checked,
    described.model,
    asked.find((size) => 'fitsBytes' in size),
    firstMmproj(made),
  );
  if (advice !== undefined) report({ type: 'recommendation', ...advice });
}

function outputPath({ left, place }: FinishedRun, file: string): string {
  return left.outputs.find((output) => output.file === file)?.path ?? `${place}/${file}`;
}

function firstMmproj(made: FinishedRun): Recommendation['mmproj'] {
  const { encoders, name } = made.described;
  const [type] = encoders?.types ?? [];
  const output = type && made.outputs.find(({ file }) => file === mmprojFile(name, type));
  return output && { path: outputPath(made, output.file), bytes: output.layout.fileBytes };
}

/** The first file of each output, with all its parts. */
function outputsOf({ outputs, described }: FinishedRun) {
  const models = outputs.filter(({ file }) => !isCompanion(file, described.name));
  return models.flatMap((first) => {
    const parts = models.filter(({ name }) => name === first.name);
    return parts[0] === first ? [{ ...first, parts }] : [];
  });
}

/** None if the files are on other machines, or the model cannot be scored: they are finished all the same. */
async function scoresOf(made: FinishedRun, chunks: number | undefined): Promise<Scores> {
  const { described, source, sealed, place, ports, report, drain, homes } = made;
  if (chunks === undefined || made.left.outputs.length > 0) return new Map();
  const files = outputsOf(made).map(({ file: name, parts }): Scored => {
    const entries = parts.map(({ file, layout }) => {
      return { file, bytes: layout.fileBytes, sha256: sealed.get(file) ?? '' };
    });
    const outputIds = shortIds(
      made.plan,
      entries.map(({ file }) => file),
    );
    return { name, outputIds, use: (work) => work(sealedSource(entries, place, ports)) };
  });
  const progress = new Progress(ports.clock, report);
  const context = { report, drain, homes, progress, stream: made.streaming?.stream };
  const model: Scored = { name: described.name, use: (work) => work(source) };
  try {
    const known = await knownOf(model.name, source, described, context);
    const original = { ...model, ...known, keepSource: made.request.keepSource === true };
    const text = { chunks, isHuman: made.outputs.some(({ method }) => method === 2) };
    const { corrections } = described;
    const options = { source: original, files, text, stage: 'score', corrections } as const;
    const scores = await scoreFiles(options, { ...ports, network: ports.network() }, context);
    return new Map(files.map(({ name }, at) => [name, scores[at]]));
  } catch (error) {
    if (!(error instanceof FaultError) || error.kind.exit !== exitCodes.input) throw error;
    const { what, why } = error.toMessage();
    report({ type: 'notice', text: `no score: ${[what, why].filter(Boolean).join(': ')}` });
    return new Map();
  }
}
