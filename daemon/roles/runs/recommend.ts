/** Ends a run of `--best` with the file to use, its score, and the command that runs it. */

import type { CheckedScore, Recommendation } from '../../../proto/events/score.ts';
import { exitCodes, FaultError } from '../../../proto/fault.ts';
import type { MixSize } from '../../../proto/requests/requests.ts';
import { adviceOn } from '../../core/advice/best-file.ts';
import { findOverflows, mergeOverflows } from '../../core/importance/overflow.ts';
import { shortIds } from '../../core/plan/kept-blocks.ts';
import { isCompanion, mmprojFile } from '../../core/plan/mmproj.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import { type Scored, sealedSource } from '../score/score-files.ts';
import type { Run } from './open-run.ts';
import type { RunResult } from './quantize.ts';
import { scoreRunFiles } from './score-stage.ts';

/** By the first file of each output. */
type Scores = ReadonlyMap<string, CheckedScore | undefined>;

/** None if the files are on other machines, or the model cannot be scored: they are finished all the same. */
export async function scoreOutputs(run: Run, { blocks, files }: RunResult): Promise<Scores> {
  const { spec, ports, report } = run;
  if (spec.scoreChunks === undefined || files.left.outputs.length > 0) return new Map();
  const scored = groupParts(run, blocks.outputs).map(({ file: name, parts }): Scored => {
    const entries = parts.map(({ file, layout }) => {
      return { file, bytes: layout.fileBytes, sha256: files.sealed.get(file) ?? '' };
    });
    const outputIds = shortIds(
      blocks.plan,
      entries.map(({ file }) => file),
    );
    return { name, outputIds, use: (work) => work(sealedSource(entries, spec.outDir, ports)) };
  });
  try {
    const scores = await scoreRunFiles(run, blocks.outputs, scored);
    return new Map(scored.map(({ name }, at) => [name, scores[at]]));
  } catch (error) {
    if (!(error instanceof FaultError) || error.kind.exit !== exitCodes.input) throw error;
    const { what, why } = error.toMessage();
    report({ type: 'notice', text: `no score: ${[what, why].filter(Boolean).join(': ')}` });
    return new Map();
  }
}

/** @param sizes of the command, before `--best` was expanded */
export function recommend(
  run: Run,
  result: RunResult,
  scores: Scores,
  sizes: readonly MixSize[] = [],
): void {
  const { described, report } = run;
  const files = groupParts(run, result.blocks.outputs).map((output) => {
    const { name, ftype, bitsPerWeight, parts, file } = output;
    const types = parts.flatMap((part) => [...part.types]);
    const score = scores.get(file);
    return {
      name,
      ftype: ftype.name,
      path: outputPath(run, result, file),
      bytes: parts.reduce((sum, { layout }) => sum + layout.fileBytes, 0),
      bitsPerWeight,
      types,
      score,
      overflows: mergeOverflows(findOverflows(types, result.imatrix.importance), score?.overflows),
    };
  });
  const memory = sizes.find((size) => 'fitsBytes' in size);
  const advice = adviceOn(files, described.model, memory, firstMmproj(run, result));
  if (advice !== undefined) report({ type: 'recommendation', ...advice });
}

function outputPath({ spec }: Run, { files: { left } }: RunResult, file: string): string {
  return left.outputs.find((output) => output.file === file)?.path ?? `${spec.outDir}/${file}`;
}

function firstMmproj(run: Run, result: RunResult): Recommendation['mmproj'] {
  const { encoders, name } = run.described;
  const [type] = encoders?.types ?? [];
  const output = type && result.blocks.outputs.find(({ file }) => file === mmprojFile(name, type));
  return output && { path: outputPath(run, result, output.file), bytes: output.layout.fileBytes };
}

/** The first file of each output, with all its parts. */
function groupParts({ described }: Run, outputs: readonly OutputPlan[]) {
  const models = outputs.filter(({ file }) => !isCompanion(file, described.name));
  return models.flatMap((first) => {
    const parts = models.filter(({ name }) => name === first.name);
    return parts[0] === first ? [{ ...first, parts }] : [];
  });
}
