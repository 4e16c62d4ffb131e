/**
 * The first command compiles only the best instruction set, and QUANTD_ISA adds another. The test runs the real build
 * in a copy of the program, with the objects that the checkout has already compiled.
 *
 * @module-tag long
 */

import { spawnSync } from 'node:child_process';
import { cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join, relative } from 'node:path';
import process from 'node:process';
import { expect, onTestFinished, test } from 'vitest';
import { kernelInfo } from '../oracle/quantizer-samples.ts';
import { cliScript, daemonScript, root } from '../support/built.ts';
import { shareCompiler } from '../support/install/shared-objects.ts';
import { makeScratch } from '../support/quantd.ts';

test('compiles the best instruction set first, and another when QUANTD_ISA asks for it', async () => {
  const scratch = await makeScratch('isa');
  onTestFinished(scratch.remove);
  const at = (name: string): string => join(scratch.path, name);
  const built = [
    relative(root, cliScript),
    relative(root, daemonScript),
    'build/chunks',
    'build/kernels/objects',
  ];
  for (const part of ['cli/quantd', 'package.json', 'kernels', ...built]) {
    cpSync(join(root, part), at(part), { recursive: true });
  }
  symlinkSync(join(root, 'node_modules'), at('node_modules'));
  // The build deletes the objects of other sets, and this compiler hands them back.
  await shareCompiler(root, scratch.path);
  const PATH = [scratch.path, process.env['PATH']].join(delimiter);
  const quantize = (isa: string) => {
    const args = [
      'quantize',
      join(root, 'fixtures/tiny-gemma4'),
      '--type',
      'Q4_0',
      '--solo',
      '--out',
      at(`out-${isa}.gguf`),
    ];
    const env = { ...process.env, PATH, QUANTD_DATA: at('data'), QUANTD_ISA: isa };
    const { status, stderr } = spawnSync(process.execPath, [at('cli/quantd'), ...args], {
      env,
      encoding: 'utf8',
    });
    const { sets } = JSON.parse(readFileSync(at('build/kernels/quantd.json'), 'utf8'));
    return { status, sets, ranBuild: stderr.includes('quantd: kernels:') };
  };
  const best = kernelInfo().isa;
  const both = ['scalar', best];

  expect(quantize('')).toEqual({ status: 0, sets: [best], ranBuild: true });
  // The folder now looks as if another kind of CPU had compiled it.
  writeFileSync(at('build/kernels/quantd.json'), JSON.stringify({ sets: ['other'] }));
  expect(quantize('')).toEqual({ status: 0, sets: [best], ranBuild: true });
  expect(quantize('mmx')).toEqual({ status: 3, sets: [best], ranBuild: false });
  expect(quantize('scalar')).toEqual({ status: 0, sets: both, ranBuild: true });
  expect(quantize(best)).toEqual({ status: 0, sets: both, ranBuild: false });
  expect(readFileSync(at('out-scalar.gguf')).equals(readFileSync(at('out-.gguf')))).toBe(true);
});
