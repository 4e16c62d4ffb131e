import { spawn } from 'node:child_process';
import { expect, test } from 'vitest';
import { readiness } from './daemon.ts';

test("reports a daemon's error even if its exit is noticed first", async () => {
  const fault = { code: 'QD-0000', exit: 3, what: 'the data directory is in use' };
  const script = '(sleep 0.1; echo "$0") & exit 3';
  const child = spawn('sh', ['-c', script, JSON.stringify({ fault })]);
  await expect(readiness(child)).rejects.toMatchObject({ fault });
});

test('reports the exit code of a daemon that says nothing', async () => {
  await expect(readiness(spawn('sh', ['-c', 'exit 3']))).rejects.toThrow('exited with code 3');
});
