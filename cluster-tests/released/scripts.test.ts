/**
 * Goal: shell scripts that were written for released versions keep working.
 * Method: each script in scripts/ runs against this build and a hub on loopback. With QUANTD_LAUNCHER
 * set to the program of its own release, it passes too.
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import { onTestFinished, test } from 'vitest';
import { launcher, root } from '../support/built.ts';
import { startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { makeScratch } from '../support/quantd.ts';

const scripts = join(root, 'cluster-tests', 'released', 'scripts');

test.each(readdirSync(scripts))('%s exits with 0', async (script) => {
  const scratch = await makeScratch('script');
  const hub = await startHub();
  onTestFinished(async () => {
    await hub.close();
    await scratch.remove();
  });
  const bin = join(scratch.path, 'bin');
  mkdirSync(bin);
  symlinkSync(launcher, join(bin, 'quantd'));
  const env = {
    ...process.env,
    PATH: `${bin}${delimiter}${process.env['PATH']}`,
    FIXTURES: join(root, 'fixtures'),
    HF_ENDPOINT: hub.url,
    HF_TOKEN: TOKEN,
    QUANTD_DATA: join(scratch.path, 'data'),
    // Scores would take most of the time.
    QUANTD_SCORE_CHUNKS: '0',
  };
  // The error of a failure has the trace of `set -x`.
  await promisify(execFile)('sh', [join(scripts, script)], { cwd: scratch.path, env });
});
