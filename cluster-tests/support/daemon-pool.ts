/** Vitest's global setup: the folder for the data directories of the daemons that tests share (quantd.ts). */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';

export const DAEMON_POOL = 'QUANTD_TEST_POOL';

export default async function setup(): Promise<() => Promise<void>> {
  const pool = await mkdtemp(join(tmpdir(), 'quantd-pool-'));
  process.env[DAEMON_POOL] = pool;
  // A daemon exits when its data directory is gone.
  return () => rm(pool, { recursive: true, force: true, maxRetries: 5 });
}
