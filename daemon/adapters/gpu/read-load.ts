/** Asks the driver's tool how busy a graphics card is. */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

const QUERY_MS_MAX = 5000;

/** From 0 to 1; 0 if the tool does not tell. */
export async function readLoad(busId: string): Promise<number> {
  const query = ['--query-gpu=utilization.gpu', '--format=csv,noheader,nounits', `--id=${busId}`];
  const options = { timeout: QUERY_MS_MAX, windowsHide: true };
  const { stdout } = await promisify(execFile)('nvidia-smi', query, options).catch(() => ({
    stdout: '',
  }));
  return (Number(stdout) || 0) / 100;
}
