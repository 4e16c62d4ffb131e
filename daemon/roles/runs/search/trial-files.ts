/**
 * Makes outputs only to score them: the plain types that the files of `--best` are compared with.
 *
 *   RecipeOutput ──▶ planTrials ──▶ withTrials: blocks in a scratch file or at the layers' homes, as if they were files
 */

import type { CheckedScore, Recommendation } from '../../../../proto/events/score.ts';
import type { Importance } from '../../../core/importance/importance.ts';
import { planOutputs } from '../../../core/plan/outputs.ts';
import { type Plan, type PlanRequest, planRun } from '../../../core/plan/plan.ts';
import type { RecipeOutput } from '../../../core/recipe/recipe.ts';
import { trialFile } from '../../../core/run/disk-use.ts';
import type { OutputFile } from '../../../ports/index.ts';
import { assert } from '../../../util/assert.ts';
import { optionsOf } from '../../inputs/output-options.ts';
import type { Mismatch } from '../../quantize/rechecks.ts';
import type { Scored } from '../../score/score-files.ts';
import { scratchBytes } from '../../score/scratch-blocks.ts';
import { openTrials } from '../../score/trials.ts';
import { checkPart } from '../check-outputs.ts';
import { type CoordinationInputs, coordinate } from '../open-outputs.ts';
import type { Run } from '../open-run.ts';

export interface Scores {
  /** The key is the first file of each output. */
  readonly outputs: ReadonlyMap<string, CheckedScore | undefined>;
  /** The scores of the plain types that were made only for comparison. */
  readonly plainTypes?: readonly PlainScore[];
  /** Their whole scores, by name. */
  readonly trials?: ReadonlyMap<string, CheckedScore | undefined>;
}

export type PlainScore = NonNullable<Recommendation['plain']>;

type TrialInputs = CoordinationInputs & Pick<Run, 'spec' | 'described' | 'drain'>;

const ignore = (): void => undefined;

export function planTrials(
  { spec: { request }, described, ports }: TrialInputs,
  trials: readonly RecipeOutput[],
  importance: Importance,
  fileDigests: ReadonlyMap<string, string>,
): Trials {
  assert(request.kind === 'quantize', 'only a quantization has trials');
  const { model, name } = described;
  const whole = { stem: undefined, parts: undefined, keepSplit: false, overrides: [] };
  const options = { ...optionsOf(request), ...whole, hasImprovedOutputs: true, importance };
  const planned: PlanRequest = {
    tensors: model.tensors,
    outputs: planOutputs(model, name, trials, options),
    importance: importance.tensors,
    fileDigests,
    sha256: ports.sha256,
    selfTests: ports.selfTests,
  };
  return { request: planned, plan: planRun(planned) };
}

interface Trials {
  readonly request: PlanRequest;
  readonly plan: Plan;
}

/** The blocks are made while `score` reads the files, and deleted afterwards. */
export function withTrials<Result>(
  run: TrialInputs,
  { request, plan }: Trials,
  score: (files: readonly Scored[]) => Promise<Result>,
): Promise<Result> {
  const { spec, source, ports, homes, drain } = run;
  const coordination = coordinate(run, plan);
  // A mismatch event names blocks of an output, which a trial is not.
  const onMismatch = ({ name }: Mismatch): void =>
    coordination.onNotice(
      `${name} computed wrong blocks and gets no more work in this run: check its memory`,
    );
  const repeats = ports.repeats && { ...ports.repeats, onMismatch };
  const progress = { begin: ignore, addEarlier: ignore, add: ignore };
  const parts = { ...coordination, repeats, progress, request, plan, source, homes, drain };
  return withScratch(run, scratchBytes(plan), (scratch) => {
    const { files, close } = openTrials({ ...parts, scratch, forward: spec.source.loadForward() });
    return score(files).finally(close);
  });
}

/** An unfinished file beside the outputs, whose disk has the space. */
async function withScratch<Result>(
  { ports, described, spec: { outDir } }: TrialInputs,
  bytes: number,
  use: (scratch: Pick<OutputFile, 'read' | 'write'> & { path: string }) => Promise<Result>,
): Promise<Result> {
  const name = trialFile(described.name);
  await checkPart(outDir, name, ports);
  const directory = await ports.openOutputs(outDir);
  // Opening a file to overwrite it deletes what is unfinished.
  const remove = async () => (await directory.open(name, 0, { overwrite: true })).close();
  let file: OutputFile | undefined;
  try {
    file = await directory.open(name, bytes, { overwrite: true });
    if (bytes > 0) await file.restart(new Uint8Array(0), new Uint8Array(0));
    const [read, write] = [file.read.bind(file), file.write.bind(file)];
    return await use({ read, write, path: `${outDir}/${name}.part` });
  } finally {
    await file?.close();
    await remove().finally(() => directory.close());
  }
}
