/** What to expect of a type before any file of it exists. */

import { blockTypes } from '../gguf/block-types.ts';
import { estimateData } from '../recipe/estimate.ts';
import type { Ftype, FtypeName } from '../recipe/ftypes.ts';
import { assignTypes, defaultOptions } from '../recipe/type-rules.ts';

export const typeAdvice: Readonly<Record<FtypeName, string>> = {
  F32: 'not quantized; twice the size of most checkpoints',
  F16: 'not quantized; for programs without BF16',
  BF16: 'not quantized; a source for other types',
  Q8_0: 'as good as the original',
  Q6_K: 'very close to the original',
  Q5_K_M: 'close to the original',
  Q5_K_S: 'a little smaller than Q5_K_M',
  Q5_1: 'an older type; prefer Q5_K_M',
  Q5_0: 'an older type; prefer Q5_K_S',
  Q4_K_M: 'the usual choice: a small loss',
  Q4_K_S: 'a little smaller than Q4_K_M',
  Q4_1: 'an older type; prefer Q4_K_M',
  Q4_0: 'an older type, for devices that are fast with it',
  IQ4_NL: 'like IQ4_XS, also for rows that are no multiple of 256',
  IQ4_XS: 'the smallest with 4 bits: loses more than Q4_K_M',
  MXFP4_MOE: 'for experts that were trained in MXFP4',
  Q3_K_L: 'for little memory; prefer IQ4_XS if it fits',
  Q3_K_M: 'for little memory: a loss that you may notice',
  Q3_K_S: 'for little memory; prefer IQ3_S',
  IQ3_M: 'for little memory: smaller than Q3_K_M',
  IQ3_S: 'a little smaller than IQ3_M',
  IQ3_XS: 'between IQ3_S and IQ3_XXS',
  IQ3_XXS: 'the smallest with 3 bits: a clear loss',
  Q2_K: 'for very little memory: a large loss',
  Q2_K_S: 'for very little memory; prefer IQ2_M',
  Q2_0: 'only for models that were trained with so few values',
  IQ2_M: 'for very little memory: a large loss',
  IQ2_S: 'for large models, if IQ2_M does not fit',
  IQ2_XS: 'for large models, if IQ2_S does not fit',
  IQ2_XXS: 'for large models, if nothing else fits',
  TQ2_0: 'only for models that were trained with three values',
  TQ1_0: 'like TQ2_0, and smaller',
  IQ1_M: 'for experiments with the largest models',
  IQ1_S: 'for experiments; smaller than IQ1_M',
  Q1_0: 'only for models that were trained with two values',
  Q6_K_MOE: 'for models with experts: very close to the original',
  Q5_K_M_MOE: 'for models with experts: closer and larger than Q5_K_M',
  Q4_K_M_MOE: 'for models with experts: closer and larger than Q4_K_M',
  IQ4_XS_MOE: 'for models with experts and less memory',
  Q3_K_M_MOE: 'for models with experts and little memory',
  COPY: 'the types of its source',
};

/** The bits per weight of an ftype's default block type. */
export function nominalBits({ type }: Ftype): number {
  const { blockBytes, blockElements } = blockTypes[type];
  return (8 * blockBytes) / blockElements;
}

const losses: readonly (readonly [leastBits: number, loss: string])[] = [
  [8, 'as good as the original'],
  [6, 'very close to the original'],
  [5, 'close to the original'],
  [4, 'a small loss'],
  [3, 'a loss that you may notice'],
  [2, 'a large loss'],
];

/** Unlike `typeAdvice`, this also describes a mix of the type's size. */
export function typicalLoss(ftype: Ftype): string {
  if (ftype.name === 'COPY') return typeAdvice.COPY;
  return losses.find(([least]) => nominalBits(ftype) >= least)?.[1] ?? 'a very large loss';
}

/** For the shapes of Llama 3 8B; for a type that is meant for experts, with 128 of them in each layer. */
export function typicalBits(ftype: Ftype): number {
  const experts = ftype.name.endsWith('_MOE') ? 128 : 0;
  const shape = { architecture: 'llama', layers: 32, heads: 32, kvHeads: 8, experts };
  const tensor = (name: string, ...elements: number[]) =>
    ({ name: `${name}.weight`, shape: elements, sourceType: 'BF16' }) as const;
  const layers = Array.from({ length: shape.layers }, (_, layer) => [
    ...['q', 'output'].map((name) => tensor(`blk.${layer}.attn_${name}`, 4096, 4096)),
    ...['k', 'v'].map((name) => tensor(`blk.${layer}.attn_${name}`, 4096, 1024)),
    ...['down', 'gate', 'up'].map((name) =>
      experts === 0
        ? tensor(`blk.${layer}.ffn_${name}`, 4096, 14_336)
        : tensor(`blk.${layer}.ffn_${name}_exps`, 4096, 1024, experts),
    ),
  ]);
  const ends = ['output', 'token_embd'].map((name) => tensor(name, 4096, 128_256));
  const tensors = [...ends, ...layers.flat()];
  const rules = { shape, tensors, ftype, options: defaultOptions, hasImportance: true };
  return estimateData(tensors, assignTypes(rules)).bitsPerWeight;
}
