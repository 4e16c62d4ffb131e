/**
 * Finds the options of a run that have no effect, and refuses those with a misspelt tensor name.
 *
 *   model + QuantizeRequest + its outputs ──▶ idleOptions ──▶ notices for the user
 *
 * They are reported before the first task. Read next: ../recipe/pattern-uses.ts.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { ModelRequest, QuantizeRequest } from '../../../proto/requests/requests.ts';
import { blockTypes } from '../gguf/block-types.ts';
import { outputTensor } from '../models/categories.ts';
import type { Model } from '../models/family.ts';
import { typeOption } from '../recipe/complete-request.ts';
import { recipeFaults } from '../recipe/faults.ts';
import { parseTensorTypeOption } from '../recipe/overrides.ts';
import { checkPatternsMatch, idlePatterns } from '../recipe/pattern-uses.ts';
import { type Recipe, type RecipeOutput, usesImatrix } from '../recipe/recipe.ts';

/** @throws FaultError badPattern; noMatch for a name that no tensor has */
export function idleOptions(
  model: Model,
  request: ModelRequest,
  recipe: Pick<Recipe, 'outputs'> | undefined,
): string[] {
  if (request.kind !== 'quantize' || recipe === undefined) return [];
  const { outputs } = recipe;
  checkPatternsMatch(model.tensors, request.tensorTypes.map(parseTensorTypeOption));
  const outputsByNotice = new Map<string, string[]>();
  for (const output of outputs) {
    for (const text of [...idlePatterns(model, output), ...idleFlags(model, output)]) {
      outputsByNotice.set(text, [...(outputsByNotice.get(text) ?? []), output.name]);
    }
  }
  const texts = [...outputsByNotice].map(([text, names]) =>
    names.length === outputs.length ? text : `${names.join(', ')}: ${text}`,
  );
  const option = request.sizes && typeOption(request);
  if (option)
    texts.push(`${option} applies only to the outputs of --type: the search for a mix ignores it`);
  return [...texts, ...idleMatrix(model, request, outputs)];
}

function idleFlags({ tensors }: Model, { ftype, options }: RecipeOutput): string[] {
  const isPacked = blockTypes[ftype.type].quantized;
  const hasOutput = tensors.some(({ name }) => name === outputTensor);
  return [
    ...(options.pure && !isPacked ? [`--pure has no effect on ${ftype.name}`] : []),
    ...(options.leaveOutputTensor && !hasOutput
      ? [`--leave-output-tensor has no effect: the model has no ${outputTensor}`]
      : []),
  ];
}

function idleMatrix(
  { tensors }: Model,
  { imatrix, calibration, includeWeights, excludeWeights, sizes }: QuantizeRequest,
  outputs: readonly RecipeOutput[],
): string[] {
  const parts = [...includeWeights, ...excludeWeights];
  if (imatrix === undefined && calibration === undefined) {
    const option = includeWeights.length > 0 ? '--include-weights' : '--exclude-weights';
    return parts.length > 0 ? [`${option} has no effect without an importance matrix`] : [];
  }
  const names = tensors.map(({ name, originalName }) => originalName ?? name);
  const unknown = parts.find((part) => !names.some((name) => name.includes(part)));
  if (unknown !== undefined) {
    const why = `no tensor has ${JSON.stringify(unknown)} in its name`;
    throw new FaultError(recipeFaults.noMatch, { why });
  }
  const isUsed = sizes !== undefined || outputs.some(usesImatrix);
  return isUsed ? [] : ['an importance matrix has no effect on these types'];
}
