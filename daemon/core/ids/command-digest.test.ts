import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { runRequest } from '../../../proto/requests/requests.ts';
import { digestCommand } from './command-digest.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const request = runRequest.parse({
  kind: 'quantize',
  source: '/models/a',
  out: '/out',
  types: ['Q4_K_M'],
  calibration: { default: true },
});
const digestWith = (fields: object): string => digestCommand(sha256, { ...request, ...fields });

// Output folders store the digest. If this fails, a new option has a default other than false or [].
test('the command digest is stable across versions', () => {
  expect(digestWith({})).toMatchInlineSnapshot(`"f2acb1cec398958566c8eb06ddc37a07"`);
});

test('ignores unused options, the output folder and credentials', () => {
  const fields = {
    laterFlag: false,
    laterList: [],
    out: '/moved',
    dryRun: true,
    hub: { token: 'a' },
  };
  expect(digestWith(fields)).toBe(digestWith({}));
});

test('depends on the source, the options and the name of the output', () => {
  const others = [{}, { source: '/models/b' }, { types: ['Q8_0'] }, { pure: true }].map(digestWith);
  expect(new Set([...others, digestCommand(sha256, request, 'a.gguf')]).size).toBe(5);
});
