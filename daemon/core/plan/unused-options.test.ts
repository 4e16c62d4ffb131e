/** Goal: who mistypes an option hears of it, and who does not hears nothing. */

import { expect, test } from 'vitest';
import { quantizeRequest } from '../../../proto/requests/requests.ts';
import type { Model } from '../models/family.ts';
import { outputsOfOptions } from '../recipe/complete-request.ts';
import { idleOptions } from './unused-options.ts';

const names = ['token_embd.weight', 'blk.0.attn_v.weight', 'blk.0.attn_norm.weight'];
const model = {
  shape: { architecture: 'llama' },
  tensors: names.map((name) => ({ name, shape: name.includes('norm') ? [256] : [256, 256] })),
} as unknown as Model;

function reported(options: object): string[] {
  const request = quantizeRequest.parse({
    ...{ kind: 'quantize', source: '/s', out: '/o', types: ['Q4_K_M'] },
    ...options,
  });
  return idleOptions(model, request, { outputs: outputsOfOptions(request) });
}

const imatrix = { path: '/m', given: 'm' };

test.each<[object, string[]]>([
  [{ tensorTypes: ['attn_v=q8_0'], imatrix, excludeWeights: ['attn_v'] }, []],
  [
    { tensorTypes: ['attn_v=q8_0'], types: ['F16', 'Q8_0'] },
    ['F16: patterns have no effect on F16'],
  ],
  [{ tensorTypes: ['blk\\.7\\.attn_v=q8_0'] }, [expect.stringContaining('matches no tensor')]],
  [{ pure: true, types: ['F16'] }, ['--pure has no effect on F16']],
  [
    { leaveOutputTensor: true, types: ['Q8_0', 'Q4_0'] },
    ['--leave-output-tensor has no effect: the model has no output.weight'],
  ],
  [{ includeWeights: ['attn'] }, ['--include-weights has no effect without an importance matrix']],
  [
    { calibration: { default: true }, types: ['Q8_0', 'BF16'] },
    ['an importance matrix has no effect on these types'],
  ],
])('checks %o for unused options', (options, texts) => {
  expect(reported(options)).toEqual(texts);
});

test.each<[object, string]>([
  [{ tensorTypes: ['atn_v=q8_0'] }, 'pattern "atn_v" matches no tensor; did you mean attn_v?'],
  [{ tensorTypes: ['no such=q8_0'], types: ['F16'] }, 'pattern "no such" matches no tensor'],
  [{ imatrix, includeWeights: ['atn', 'attn'] }, 'no tensor has "atn" in its name'],
])('refuses %o', (options, why) => {
  expect(() => reported(options)).toThrow(why);
});
