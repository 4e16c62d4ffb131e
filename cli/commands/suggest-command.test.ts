/**
 * Goal: whoever types what other tools take, or what he guesses, is told the whole command.
 * Method: words as people type them, against commands of the shape of quantd's own.
 */

import { Command } from 'commander';
import { expect, test } from 'vitest';
import { sourcesOf } from '../options/source-options.ts';
import { addChooseCommand } from './choose.ts';
import { addImatrixCommand } from './imatrix.ts';
import { addQuantizeCommand } from './quantize.ts';
import { explainUsageError, suggestCommand } from './suggest-command.ts';

const program = new Command('quantd').exitOverride().configureOutput({ writeErr: () => undefined });
addQuantizeCommand(program);
addImatrixCommand(program);
addChooseCommand(program);
for (const command of program.commands) command.action(() => undefined);
// Only its action knows whether a further argument is a model.
const quantize = program.commands[0] as Command;
quantize.action((...given) => {
  sourcesOf(...(given as unknown as Parameters<typeof sourcesOf>));
});

function triedAfter(typed: string): string | undefined {
  const words = typed.split(' ');
  try {
    program.parse(words, { from: 'user' });
  } catch (error) {
    return suggestCommand(program, words, String(error));
  }
  throw new Error('it was understood');
}

test.each([
  ['quantize in.gguf out.gguf Q4_K_M', 'quantize in.gguf --type Q4_K_M --out out.gguf'],
  [
    'quantize --imatrix i.gguf in.gguf out.gguf Q4_K_M 8',
    'quantize in.gguf --imatrix i.gguf --type Q4_K_M --out out.gguf --threads 8',
  ],
  ['quantize m --type Q4_K_M Q8_0 --out d', 'quantize m --type Q4_K_M,Q8_0 --out d'],
  ['quantize m --outtype q8_0 --outfile x.gguf', 'quantize m --type q8_0 --out x.gguf'],
  ['quantize m --tipe Q8_0 -o d', 'quantize m --type Q8_0 --out d'],
  ['quantize m Q8_0', 'quantize m --type Q8_0 --out DIR'],
  ['quantize m --fits 8GB --best', 'quantize m --fits 8GB --best --out DIR'],
  ['quantize m --size 4GB', 'quantize m --size 4GB --out DIR'],
  ['quantize', 'quantize SOURCE --type Q4_K_M --out DIR'],
  ['org/name Q8_0', 'quantize org/name --type Q8_0 --out DIR'],
  ['quantise m --type Q8_0 --out d', 'quantize m --type Q8_0 --out d'],
  [
    'quantize m --type Q8_0 --calibration a.txt b.txt --out d',
    'quantize m --type Q8_0 --calibration a.txt,b.txt --out d',
  ],
  ['imatrix -m m -f t.txt -o i.gguf -ngl 99', 'imatrix m --calibration t.txt --out i.gguf'],
  ['imatrix m t.txt -o i.gguf', 'imatrix m --out i.gguf --calibration t.txt'],
  ['choose m --vram 12GB --ram 32GB', 'choose m --vram 12GB --fits 32GB'],
  ['choose m --ram 16GB', 'choose m --fits 16GB'],
  ['choose m --gpu 12GB --ctx 32k', 'choose m --vram 12GB --fits-ctx 32k'],
  ['quantize m --gpu 12GB --output d', 'quantize m --vram 12GB --out d'],
  ['quantize m Q8_0 --gpu 1 -o d', 'quantize m --gpu 1 --out d --type Q8_0'],
])('suggests the intended command for: %s', (typed, right) => {
  expect(triedAfter(typed)).toBe(`quantd ${right}`);
});

test.each(['frobnicate', 'quantize m --type Q8_0 --out d --frob', 'imatrix m --chunks many -o d'])(
  'suggests no command for %s',
  (typed) => expect(triedAfter(typed)).toBeUndefined(),
);

test.each([
  ['choose m --ram 1GB', "unknown option '--ram'", []],
  ['choose m --vran 1GB', "unknown option '--vran'", ['(Did you mean …?)']],
  ['resume', "unknown command 'resume'", [expect.stringContaining('repeat the command')]],
])('keeps a guess by spelling only if nothing better is known: %s', (typed, error, advice) => {
  const lines = explainUsageError(typed.split(' '), `${error}\n(Did you mean …?)\n`);
  expect(lines).toEqual([error, ...advice]);
});
