import { expect, test } from 'vitest';
import { releaseRequest } from '../../../proto/requests/requests.ts';
import { assignmentOf, encodeJson, readAssignment } from './assignment.ts';

const origin = { hubUrl: 'https://hub.invalid', repository: 'org/a', commit: '0'.repeat(40) };
const read = (value: object) =>
  readAssignment({ kind: 'assign', origin, description: encodeJson(value) });
const file = { path: '/secret/file', given: 'secret' };
const described = assignmentOf(
  releaseRequest.parse({
    ...{ kind: 'release', source: 'hf:org/a', out: '/secret', hub: { token: 'secret' } },
    types: ['Q4_K_M'],
    refine: true,
    card: file,
    calibration: { files: [file], ctx: 64 },
  }),
  { texts: [] },
);

test('a description has the options, and no path or token', () => {
  expect(read(described)).toMatchObject({ options: { refine: true }, calibration: { ctx: 64 } });
  expect(JSON.stringify(described)).not.toContain('secret');
});

test.each([
  { source: '/etc' },
  { base: '/etc' },
  { mtp: 'hf:org/other' },
  { out: '/etc' },
  { hub: { url: 'http://other.invalid' } },
  { imatrix: file },
  { recipe: file },
  { card: file },
  { calibration: { files: [file] } },
  { name: '../elsewhere' },
])('a description with %j is refused', (field) => {
  const options = { ...described.options, ...field };
  expect(() => read({ ...described, options })).toThrow('the description of the run is invalid');
});
