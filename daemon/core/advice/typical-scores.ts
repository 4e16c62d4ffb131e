/** Mean KL divergences of types on a real model. docs/quality.md says how they were measured. */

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
      Q2_K: 0.48,
      IQ2_M: 0.52,
    },
  },
];
