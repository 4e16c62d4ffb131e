/**
 * Chooses the types of a mix whose name ends in _MOE.
 *
 *   Ftype + tensors ──▶ expertRule ──▶ the type of each tensor before its row length is checked
 *
 * Whatever every token uses stays at Q8_0; only the experts are lowered. docs/recipe.md has the table, and
 * the scores by which the one finer layer was chosen.
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import type { BlockTypeName } from '../gguf/block-types.ts';
import { categoryOf, isOfExperts, layerOf, type RecipeTensor } from '../models/categories.ts';
import { recipeFaults } from './faults.ts';
import type { Ftype } from './ftypes.ts';

export type ExpertRule = (name: string) => BlockTypeName;

/**
 * Undefined for llama.cpp's own ftypes.
 * @throws FaultError noExperts
 */
export function expertRule(
  { name: mix, type, experts }: Ftype,
  tensors: readonly RecipeTensor[],
): ExpertRule | undefined {
  if (experts === undefined) return undefined;
  const layers = tensors.flatMap(({ name }) => (isOfExperts(name) ? (layerOf(name) ?? []) : []));
  if (layers.length === 0) {
    const hint = `use ${mix.replace(/_MOE$/, '')}`;
    throw new FaultError(recipeFaults.noExperts, { why: mix, remedies: [step(hint)] });
  }
  const finer = layers.reduce((least, layer) => Math.min(least, layer));
  return (name) => {
    if (!isOfExperts(name)) return 'Q8_0';
    const isFiner = layerOf(name) === finer;
    if (categoryOf(name) === 'down') return isFiner ? 'Q8_0' : experts.down;
    return isFiner ? (experts.finer ?? type) : type;
  };
}
