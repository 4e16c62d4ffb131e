/**
 * Makes outputs only to score them: the finalists of a search, or the plain type that a mix is compared with.
 *
 *   RecipeOutput ──▶ planTrials ──▶ withTrials: blocks in a scratch file or at the layers' homes, as if they were files
 */

import type { Importance } from '../../../core/importance/importance.ts';
import { finalistFiles } from '../../../core/mix/probes.ts';
import { planOutputs } from '../../../core/plan/outputs.ts';
import { type Plan, planRun } from '../../../core/plan/plan.ts';
import type { RecipeOutput } from '../../../core/recipe/recipe.ts';
import type { LayerWindow } from '../../../core/run/windows.ts';
import type { OutputFile } from '../../../ports/index.ts';
import { assert } from '../../../util/assert.ts';
import { channelsOf } from '../../inputs/describe-source.ts';
import { optionsOf } from '../../inputs/output-options.ts';
import { FinalistBlocks, scratchBytes } from '../../quantize/finalist-blocks.ts';
import type { Scored } from '../../score/score-files.ts';
import type { Run } from '../open-run.ts';

export function planTrials(
  { spec: { request }, described, ports }: Run,
  trials: readonly RecipeOutput[],
  importance: Importance,
  fileDigests: ReadonlyMap<string, string>,
): Plan {
  assert(request.kind === 'quantize', 'only a quantization has trials');
  const { model, name } = described;
  const whole = { stem: undefined, parts: undefined, keepSplit: false, overrides: [] };
  return planRun({
    tensors: model.tensors,
    outputs: planOutputs(model, name, trials, { ...optionsOf(request), ...whole, importance }),
    importance: importance.tensors,
    channels: () => channelsOf(described),
    fileDigests,
    sha256: ports.sha256,
    selfTests: ports.selfTests,
  });
}

interface Trials {
  readonly plan: Plan;
  /** Names the workers' folder, if no earlier stage has. */
  readonly id: string;
  /** Called with the share of the source that is quantized. */
  readonly onDone: (share: number) => void;
}

/** The blocks are made while `score` reads the files, and deleted afterwards. */
export function withTrials<Result>(
  run: Run,
  { plan, id, onDone }: Trials,
  score: (files: readonly Scored[]) => Promise<Result>,
): Promise<Result> {
  const { spec, ports, homes, report } = run;
  return withScratch(run, scratchBytes(plan), (scratch) => {
    const blocks = new FinalistBlocks({ ...run, ...ports, plan, scratch });
    const building = {
      forward: spec.source.loadForward(),
      homes,
      network: ports.network(),
      run: id,
      repeats: ports.repeats,
      onDone,
      onNotice: (text: string): void => report({ type: 'notice', text }),
    };
    const build = (window: LayerWindow) => blocks.build({ ...building, window });
    const files = plan.outputs.map((output): Scored => {
      const { source, ...found } = blocks.open(output);
      return { ...found, build, name: output.file, use: (work) => work(source) };
    });
    return score(files).finally(() => blocks.settled());
  });
}

/** Deletes the scratch file of a run that crashed. */
export function removeTrials(run: Run): Promise<void> {
  return withScratch(run, 0, async () => undefined);
}

/** An unfinished file beside the outputs, whose disk has the space. */
async function withScratch<Result>(
  { ports, described, spec: { outDir } }: Run,
  bytes: number,
  use: (scratch: Pick<OutputFile, 'read' | 'write'> & { path: string }) => Promise<Result>,
): Promise<Result> {
  const files = finalistFiles(described.name).map(({ file }) => file);
  const directory = await ports.openOutputs(outDir);
  const remove = async (file: string): Promise<void> => {
    const there = await directory.open(file, 0, { overwrite: false });
    await there.close();
    // Version 0.3.0 sealed its finalists, and overwriting removes only what is unfinished.
    if (there.state === 'sealed') await directory.unseal(file);
    await (await directory.open(file, 0, { overwrite: true })).close();
  };
  const [name = ''] = files;
  let file: OutputFile | undefined;
  try {
    for (const each of files) await remove(each);
    file = await directory.open(name, bytes, { overwrite: true });
    if (bytes > 0) await file.restart(new Uint8Array(0), new Uint8Array(0));
    const [read, write] = [file.read.bind(file), file.write.bind(file)];
    return await use({ read, write, path: `${outDir}/${name}.part` });
  } finally {
    await file?.close();
    await remove(name).finally(() => directory.close());
  }
}
