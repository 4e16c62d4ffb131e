/**
 * Goal: the kernels compile for every supported card, and keep to the arithmetic of DET-1.
 * Method: clang makes the PTX, which is searched for inexact instructions and assembled with NVIDIA's ptxas.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { promisify } from 'node:util';
import { beforeAll, describe, expect, test } from 'vitest';
import { ptxFolder, root } from '../support/built.ts';
import { provideProgram } from '../support/install/conda.ts';
import { requireOrSkip, whyFails } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { isSoak } from '../support/soak.ts';

const execute = promisify(execFile);
// The descent takes seconds for each type, and differs only in a constant.
const USUAL_MODULES = /descend-(Q4_K|IQ2_XS)\.ptx$|\/(?!descend-)[^/]+$/;
const OLDEST_AND_NEWEST = ['sm_80', 'sm_120'];

/** Approximations, flushes to zero, and the operations without `.rn`, which the assembler may fuse. */
function findInexact(ptx: string): string[] {
  const instructions = new Set(ptx.match(/\b[a-z][a-z0-9]*(\.[a-z0-9]+)+/g));
  const isUnrounded = (name: string): boolean =>
    /^(add|sub|mul|mad|fma|div|sqrt|rcp)\..*f(16|32|64)/.test(name) && !name.includes('.rn.');
  return [...instructions].filter(
    (name) => /\.(approx|ftz|full)\b/.test(name) || isUnrounded(name),
  );
}

test('the search finds what clang makes with its default flags', () => {
  const inexact = ['mul.f32', 'add.f64', 'div.full.f32', 'sqrt.approx.f32', 'add.rn.ftz.f32'];
  const exact = ['mul.rn.f32', 'fma.rn.f32', 'add.s32', 'ld.global.f32'];
  const ptx = [...inexact, ...exact].map((name) => `\t${name} \t%r1, %r2, %r3;\n`).join('');
  expect(findInexact(ptx)).toEqual(inexact);
});

const isWithoutClang = requireOrSkip('the PTX', whyFails('clang++-22', '--version'));

describe.skipIf(isWithoutClang)('the PTX', () => {
  const listModules = (): string[] => readdirSync(ptxFolder).map((name) => join(ptxFolder, name));
  beforeAll(async () => {
    await execute(process.execPath, ['kernels/build.mjs', '--only-ptx'], { cwd: root });
    expect(listModules().length).toBeGreaterThan(30);
  }, 600_000);

  test('has no approximate, flushing or fusable instruction', () => {
    for (const file of listModules()) {
      expect(findInexact(readFileSync(file, 'utf8')), file).toEqual([]);
    }
  });

  test.for(OLDEST_AND_NEWEST)('is assembled for %s', async (card, { skip, onTestFinished }) => {
    const ptxas = provideProgram('cuda-nvcc-tools=13.2.51', 'bin/ptxas', '--no-deps');
    const why = ptxas === undefined ? 'it cannot be installed' : undefined;
    if (requireOrSkip('ptxas', why) || ptxas === undefined) return skip();
    const scratch = await makeScratch('ptxas');
    onTestFinished(scratch.remove);
    for (const file of listModules().filter((each) => isSoak || USUAL_MODULES.test(each))) {
      const args = [`-arch=${card}`, '--warning-as-error', file, '-o', join(scratch.path, 'cubin')];
      await expect(execute(ptxas, args), file).resolves.toMatchObject({ stderr: '' });
    }
  });
});
