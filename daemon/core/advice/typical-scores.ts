/** Mean KL divergences of types on real models. docs/choose.md says how they were measured. */

import type { TypicalScores } from '../../../proto/reports/choice.ts';

export const typicalScores: readonly TypicalScores[] = [
  {
    model: 'SmolLM2-1.7B-Instruct',
    how: 'on English prose',
    divergences: {
      Q8_0: 0.00087,
      Q6_K: 0.0077,
      Q5_K_M: 0.011,
      Q4_K_M: 0.026,
      Q3_K_M: 0.088,
      Q2_K: 0.31,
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
