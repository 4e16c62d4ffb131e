/** Mean KL divergences of types on real models. docs/internals/benchmarks.md says how they were measured. */

import type { TypicalScores } from '../../../proto/reports/choice.ts';

export const typicalScores: readonly TypicalScores[] = [
  {
    model: 'SmolLM2-1.7B-Instruct',
    how: 'in llama.cpp, on English, code and four other languages',
    divergences: {
      Q8_0: 0.0019,
      Q6_K: 0.013,
      Q5_K_M: 0.017,
      Q4_K_M: 0.037,
      IQ4_XS: 0.054,
      Q3_K_M: 0.11,
      IQ3_M: 0.14,
      IQ3_XXS: 0.34,
      Q2_K: 0.48,
      IQ2_M: 0.52,
      IQ2_XXS: 17,
    },
  },
  {
    model: 'SmolLM2-135M-Instruct',
    how: 'on chat, code and prose; its narrow rows always keep over 4 bits',
    divergences: {
      Q8_0: 0.0016,
      Q6_K: 0.0042,
      Q5_K_M: 0.018,
      Q4_K_M: 0.046,
      IQ4_XS: 0.11,
      Q3_K_M: 0.12,
      Q2_K: 0.3,
      IQ2_M: 0.39,
    },
  },
];
