/**
 * Renders the recipe of a built-in type, as a starting point for a user's own.
 *
 *   Ftype ──▶ typeRecipe ──▶ TOML with comments  (read next: ftypes.ts)
 */

import type { Ftype, FtypeName } from './ftypes.ts';
import { requirementsOf } from './requirements.ts';

const sentences: Readonly<Record<FtypeName, string>> = {
  F32: 'every matrix in 32 bits, which loses nothing and takes twice the room of most checkpoints',
  F16: 'every matrix in 16 bits with the range of half precision',
  BF16: 'every matrix in 16 bits with the range of 32, as most checkpoints have them',
  Q8_0: '8 bits in blocks of 32, nearly the same as the checkpoint',
  Q6_K: '6 bits in super-blocks of 256',
  Q5_K_M:
    '5 bits in super-blocks, with Q6_K for the values and down projections of about half the layers',
  Q5_K_S: '5 bits in super-blocks, and Q6_K for the output',
  Q5_1: '5 bits in blocks of 32 with a scale and a minimum',
  Q5_0: '5 bits in blocks of 32 with a scale',
  Q4_K_M:
    '4 bits in super-blocks, with Q6_K for the values and down projections of about half the layers',
  Q4_K_S:
    '4 bits in super-blocks, with Q5_K for the values and down projections of the first layers',
  Q4_1: '4 bits in blocks of 32 with a scale and a minimum',
  Q4_0: '4 bits in blocks of 32 with a scale',
  IQ4_NL: '4 bits in blocks of 32, from a table of uneven steps',
  IQ4_XS: '4 bits in super-blocks, from a table of uneven steps',
  MXFP4_MOE: 'experts in 4-bit numbers of the MX format, everything else in Q8_0',
  Q3_K_L:
    '3 bits in super-blocks, with Q5_K for values, down projections and the output of attention',
  Q3_K_M:
    '3 bits in super-blocks, with Q4_K and Q5_K for values, down projections and the output of attention',
  Q3_K_S: '3 bits in super-blocks',
  IQ3_M: '3 bits from a grid, with Q4_K for values and the output of attention',
  IQ3_S: '3 bits from a grid',
  IQ3_XS: '3 bits from a grid, with the smaller IQ3_XXS in the middle layers',
  IQ3_XXS: '3 bits from a smaller grid, and fewer for queries and keys',
  Q2_K: '2 bits in super-blocks, with Q3_K for values, down projections and the output of attention',
  Q2_K_S: '2 bits in super-blocks, with Q4_K for the down projections of the first layers',
  Q2_0: '2 bits in blocks with a scale',
  IQ2_M: '2 bits from a grid, with more for values, the output of attention and the first layers',
  IQ2_S: '2 bits from a grid, smaller than IQ2_M',
  IQ2_XS: '2 bits from a small grid',
  IQ2_XXS: '2 bits from the smallest grid',
  TQ2_0: 'three values in 2 bits, for models that were trained with them',
  TQ1_0: 'three values in 1.7 bits, for models that were trained with them',
  IQ1_M: '1 bit and a little more, with scales of their own for small groups',
  IQ1_S: '1 bit and a little more',
  Q1_0: 'two values in 1 bit, for models that were trained with them',
  Q6_K_MOE: 'gate and up of experts in Q6_K, everything else in Q8_0',
  Q5_K_M_MOE: 'gate and up of experts in Q5_K, everything else in Q8_0',
  Q4_K_M_MOE: 'gate and up of experts in Q4_K, their down in Q5_1, everything else in Q8_0',
  IQ4_XS_MOE: 'gate and up of experts in IQ3_S, their down in IQ4_NL, everything else in Q8_0',
  Q3_K_M_MOE: 'gate and up of experts in IQ3_XXS, their down in IQ4_NL, everything else in Q8_0',
  COPY: 'every tensor as its source has it',
};

export function typeRecipe(ftype: Ftype): string {
  const { name, id, type, aliases } = ftype;
  const { needsImportance } = requirementsOf(ftype);
  return [
    `# ${name}: ${sentences[name]}.`,
    ...(aliases.length === 0 ? [] : [`# Also called ${aliases.join(', ')}.`]),
    ...(needsImportance
      ? ['# It needs an importance matrix: --calibration FILE or --imatrix FILE.']
      : []),
    '#',
    '# To begin a recipe of your own with it:',
    `#   quantd recipe show ${name} > my.toml && quantd recipe check my.toml`,
    '# docs/recipe.md tells what else may stand here.',
    'recipe = 1',
    '',
    '[[output]]',
    `name = "${name}" # <model>-${name}.gguf`,
    `ftype = "${name}"${name === 'COPY' || ftype.experts ? '' : ` # general.file_type ${id}; what no rule names becomes ${type}`}`,
    ...(ftype.experts === undefined
      ? [
          'rules = "llama.cpp" # which tensors get another type, by what they are and where they stand',
        ]
      : []),
    '',
  ].join('\n');
}
