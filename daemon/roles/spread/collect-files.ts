/**
 * Ends a `quantize --spread` with the files and events of an ordinary run.
 *
 *   the source's headers + Delivery ──▶ collect-delivery.ts ──▶ the recipes of mixes, the file to use
 */

import type { Delivery } from '../../../proto/formats/spread-record.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { plainRecipe } from '../../core/recipe/canonical.ts';
import { recipeCalibration } from '../../core/recipe/recipe.ts';
import { renderRecipe } from '../../core/recipe/render-recipe.ts';
import type { Run } from '../runs/open-run.ts';
import { recommend } from '../runs/recommend.ts';
import { finishRun } from '../runs/run.ts';
import { collectOutputs, findDeliveredMixes } from './collect-delivery.ts';
import { type CollectContext, type CollectParts, reportResult } from './collect-release.ts';
import { withQuantize } from './open-quantize.ts';

/** @throws Rejected, Undelivered, FaultError */
export function collectFiles(
  request: QuantizeRequest,
  parts: CollectParts,
  { ports, report, drain }: CollectContext,
): Promise<void> {
  const { delivery } = parts;
  const own = { ...ports, network: () => undefined, watch: undefined };
  const context = { ports: own, report, drain, execution: 'delegated' } as const;
  return withQuantize(request, context, async (run) => {
    const collected = await collectOutputs(run, parts);
    await writeRecipes(run, delivery);
    const result = reportResult(run, collected, await parts.onCollected(), parts);
    const outputs = new Map(delivery.outputs.map(({ file, score }) => [file, score]));
    const { plainTypes } = delivery;
    if (request.best || request.gpu || request.context)
      recommend(run, result, { outputs, plainTypes }, request.sizes);
    await finishRun(run, result);
  });
}

/** A recipe that exists may have been edited, and stays. */
async function writeRecipes(run: Run, delivery: Delivery): Promise<void> {
  const { request, outDir } = run.spec;
  const folder = run.ports.openFolder(outDir);
  const texts = request.kind === 'quantize' ? request.calibration : undefined;
  const calibration = texts && recipeCalibration(texts);
  for (const mix of await findDeliveredMixes(run, delivery)) {
    const file = `${run.described.name}-${mix.name}.toml`;
    if (!request.overwrite && (await folder.read(file)) !== undefined) continue;
    const text = renderRecipe(plainRecipe({ outputs: [mix], calibration }));
    const content = new TextEncoder().encode(text);
    await run.ports.undoLog?.noteFile(outDir, file, content);
    await folder.write(file, content);
  }
}
