/** Goal: the hints of an update name only options that it has. */

import { Command } from 'commander';
import { expect, test } from 'vitest';
import { hintOfUpdate, UPDATE_OPTIONS } from '../../proto/update-hints.ts';
import { explainUsageError, suggestCommand } from './suggest-command.ts';
import { addUpdateCommand } from './update.ts';

const program = new Command('quantd');
addUpdateCommand(program);

test('proto/update-hints.ts lists the options of update', () => {
  const options = program.commands.flatMap((command) => command.options.map(({ long }) => long));
  expect(UPDATE_OPTIONS.toSorted()).toEqual(options.sort());
});

test.each([
  ['give a smaller --size, or use --type Q8_0', 'give a smaller --add, or use --add Q8_0'],
  ['make it private, or choose another --repo', 'make it private, or choose another --publish'],
  ['remove --refine, or add a type from Q2_K to Q6_K', 'add a type from Q2_K to Q6_K'],
  ['add --ram 2GiB; add --no-score to finish without scores', 'add --ram 2GiB'],
  ['run quantd recipe from FILE > mix.toml, then use --recipe mix.toml', /has no option/],
  ['add --calibration default, which computes one; or give one: --imatrix FILE', /has no option/],
  ['resume it with hf download REPO --local-dir SOURCE', /name another with --source/],
  ['quantd update FOLDER --prune', /has no option/],
])('an update words this hint in its own way: %s', (hint, own) => {
  const expected = typeof own === 'string' ? own : expect.stringMatching(own);
  expect(hintOfUpdate(hint)).toEqual(expected);
});

test.each([
  'add --overwrite to replace the file, or choose another --out',
  'offer more disk: quantd limits --disk 50GiB; or invite another machine: quantd invite',
  'give Q4_K_M here, or make the file: quantd quantize --type Q4_K_M_R',
  'download it again with hf download --force-download',
  'delete /data/hub/org--name',
  '',
])('an update keeps this hint: %s', (hint) => {
  expect(hintOfUpdate(hint)).toBe(hint);
});

test('--vram is not taken for a mistyped --ram', () => {
  const args = ['update', 'me/name', '--vram', '16GB'];
  const error = "error: unknown option '--vram'\n(Did you mean --ram?)";
  expect(explainUsageError(args, error)).toEqual(["error: unknown option '--vram'"]);
  expect(suggestCommand(program, args, error)).toBeUndefined();
});
