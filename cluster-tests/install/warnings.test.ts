/**
 * Goal: a compiler's warning stops the build in CI, and only there.
 * Method: a compiler that warns of every source, makes empty objects, and refuses to link.
 */

import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { root } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';

const [EXIT_WARNING, EXIT_LINKING] = [7, 8];
const COMPILER = `#!/bin/sh
for made; do :; done
case "$*" in
  --version | *-dM*) ;;
  *-Werror*-Wno-error*) echo warning >&2 && : >"$made" ;;
  *-Werror*) exit ${EXIT_WARNING} ;;
  *) exit ${EXIT_LINKING} ;;
esac
`;

test('a warning fails only in CI, also after an earlier build has let it pass', async () => {
  const scratch = await makeScratch('warnings');
  onTestFinished(() => scratch.remove());
  const CXX = join(scratch.path, 'c++');
  writeFileSync(CXX, COMPILER, { mode: 0o755 });
  const args = [join(root, 'kernels/build.mjs'), `--into=${join(scratch.path, 'kernels')}`];
  const build = (CI: string | undefined): string => {
    const env = { ...process.env, CI, CXX, QUANTD_ISA: undefined };
    return spawnSync(process.execPath, args, { env, encoding: 'utf8' }).stderr;
  };
  expect(build(undefined)).toContain(`ended with ${EXIT_LINKING}`);
  expect(build('true')).toContain(`ended with ${EXIT_WARNING}`);
});
