/**
 * Goal: what a system refuses on an ordinary day is said in plain words, with what to do and exit code 3; it
 * is never called a bug.
 * Method: the real conditions: full and read-only disks, limits, other users, folders that disappear.
 *
 * @module-tag long
 */

import { execFileSync, spawnSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { launcher, root } from '../support/built.ts';
import { startRun } from '../support/cluster-run.ts';
import { copyProgram } from '../support/copy-program.ts';
import { imatrixArgs, measuredPast } from '../support/imatrix-run.ts';
import { requireOrSkip, whyFails, whyNoRoot } from '../support/privileges.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';
import { withSmallDisk } from '../support/small-disk.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('trouble');
});
afterAll(() => scratch.remove());

const args = (out: string): string[] => [
  ...['quantize', 'fixtures/tiny-gemma4', '--type', 'Q4_K_M', '--out', out, '--json'],
];

/** The fault that a run in this data directory ends with. */
async function faultOf(data: string, out: string): Promise<Record<string, unknown>> {
  const run = await runQuantd(args(out), { data });
  expect(run.stderr).not.toContain('    at ');
  return parseEvents(run).at(-1) ?? {};
}

describe.skipIf(requireOrSkip('disks and limits', whyNoRoot()))('disks and limits', () => {
  test('a data directory on a full disk can still be cleaned, and work then resumes', async () => {
    await withSmallDisk(at('full'), '1m', async (disk) => {
      const data = join(disk.path, 'data');
      const parts = join(data, 'hub/org--name', 'a'.repeat(40), 'parts');
      mkdirSync(parts, { recursive: true });
      writeFileSync(join(parts, 'model.safetensors.part'), new Uint8Array(500_000));
      writeFileSync(join(parts, '../temporary'), '');
      disk.fill();
      expect((await mustRunQuantd(['clean'], { data })).stdout).toMatch(/^freed 49\d KiB$/m);
      await mustRunQuantd(args(at('out')), { data });
    });
  });

  test('reports a read-only data directory or output folder', async () => {
    await withSmallDisk(at('closed'), '100m', async (disk) => {
      const folder = join(disk.path, 'folder');
      disk.closeForWriting();
      expect(await faultOf(folder, at('out'))).toMatchObject({ code: 'QD-6114', exit: 3 });
      expect(await faultOf(at('data'), folder)).toMatchObject({ code: 'QD-6109', exit: 3 });
    });
  });

  test('reports the open-file limit, and suggests ulimit', async () => {
    const daemon = await connectQuantd(at('data'));
    const { pid } = await daemon.client.status();
    const open = readdirSync(`/proc/${pid}/fd`).length;
    execFileSync('prlimit', ['--pid', String(pid), `--nofile=${open + 3}`]);
    const fault = await faultOf(at('data'), at('limited'));
    expect(fault).toMatchObject({
      code: 'QD-6108',
      exit: 3,
      hint: expect.stringMatching(/ulimit/),
    });
    await daemon.close();
  });

  test('works under a limit on its addresses', () => {
    const args = ['quantize', join(root, 'fixtures/published/smollm'), '--type', 'Q8_0', '--solo'];
    const places = ['--out', at('addresses'), '--data', at('addresses-data')];
    execFileSync('prlimit', ['--as=8000000000', process.execPath, launcher, ...args, ...places]);
    expect(readdirSync(at('addresses'))).toContain('smollm-Q8_0.gguf');
  });

  test('reports an unwritable output folder, and a missing home directory', () => {
    // Where anyone may run it, wherever this checkout lies.
    const copy = copyProgram(at('program'));
    chmodSync(scratch.path, 0o755);
    cpSync(join(root, 'fixtures/tiny-gemma4'), at('source'), { recursive: true });
    mkdirSync(at('theirs'));
    mkdirSync(at('own'));
    chmodSync(at('own'), 0o777);
    const run = (
      more: readonly string[],
      data?: string,
    ): { status: number | null; stderr: string } => {
      const { HOME: _, QUANTD_DATA: __, XDG_DATA_HOME: ___, ...environment } = process.env;
      const env = { ...environment, ...(data === undefined ? {} : { QUANTD_DATA: data }) };
      const user = { uid: 54_321, gid: 54_321, cwd: '/' };
      return spawnSync(process.execPath, [copy, ...more], { encoding: 'utf8', env, ...user });
    };
    const wanted = ['quantize', at('source'), '--type', 'Q8_0', '--out', at('theirs')];
    const refused = run(wanted, at('own/data'));
    expect(refused.stderr).toContain('error[QD-6110]: permission denied');
    expect(refused.status).toBe(3);
    const unassigned = run(['status']);
    expect(unassigned.stderr).toMatch(/^error\[QD-1005\].*\n {2}hint: specify one: --data DIR/m);
    expect(unassigned.status).toBe(3);
  });
});

test('exits silently on EPIPE', () => {
  const command = 'node cli/quantd inspect "$0" 2>&1 | true; echo "$PIPESTATUS"';
  const file = join(root, 'fixtures/tiny-gemma4/model-00001-of-00002.safetensors');
  const env = { ...process.env, QUANTD_DATA: at('data-pipe') };
  const run = spawnSync('bash', ['-c', command, file], { cwd: root, encoding: 'utf8', env });
  expect(run.stdout).toBe('130\n');
  expect(run.stderr).toBe('');
});

test('refuses an --out path whose parent is a file', async () => {
  writeFileSync(at('a-file'), '');
  const run = await runQuantd([...args(at('a-file/out')), '--dry-run']);
  expect(parseEvents(run).at(-1)).toMatchObject({ exit: 3, file: at('a-file/out') });
});

test('deleting sums during calibration fails the run, and a retry recomputes them', async () => {
  const data = at('data-deleted');
  const daemon = await connectQuantd(data, ['--threads', '1']);
  const run = startRun(imatrixArgs(scratch.path, 'deleted', { chunks: 64, ctx: 256 }), data);
  await run.until(measuredPast(0.5));
  renameSync(join(data, 'measurements'), at('away'));
  await expect(run.done).rejects.toThrow('QD-6112');
  // What is missing is measured again.
  await startRun(imatrixArgs(scratch.path, 'deleted', { chunks: 64, ctx: 256 }), data).done;
  expect(existsSync(at('deleted.gguf'))).toBe(true);
  await daemon.close();
});

test('moving the data directory during a run fails with an error code', async () => {
  const data = at('data-moved');
  const run = startRun(imatrixArgs(scratch.path, 'moved', { chunks: 64, ctx: 256 }), data);
  await run.until(measuredPast(0.1));
  renameSync(data, at('elsewhere'));
  // Whoever notices first says it: the daemon at its next file, or the command, whose daemon is gone.
  await expect(run.done).rejects.toThrow(/QD-6112|QD-1008/);
});

const noExfat =
  whyNoRoot() ??
  whyFails('which', 'mount.exfat-fuse', 'mkfs.exfat') ??
  whyFails('test', '-e', '/dev/fuse', '-a', '-e', '/dev/loop-control');
if (noExfat !== undefined) console.log(`a drive without sockets: left out, ${noExfat}`);
test.skipIf(noExfat !== undefined)(
  'a data directory on a file system without sockets needs a home directory with them',
  async () => {
    const [image, drive] = [at('image'), at('drive')];
    execFileSync('truncate', ['-s', '64M', image]);
    execFileSync('mkfs.exfat', [image]);
    mkdirSync(drive);
    const device = execFileSync('losetup', ['-f', '--show', image], { encoding: 'utf8' }).trim();
    execFileSync('mount.exfat-fuse', [device, drive]);
    try {
      const command = [...args(at('out-exfat')), '--solo'];
      const data = join(drive, 'data');
      await mustRunQuantd(command, { data, environment: { HOME: scratch.path } });
      const { stdout } = await runQuantd(command, { data, environment: { HOME: drive } });
      expect(JSON.parse(stdout)).toMatchObject({ code: 'QD-7003', exit: 3 });
    } finally {
      // The daemon may still have its log open.
      execFileSync('umount', ['--lazy', drive]);
      execFileSync('losetup', ['-d', device]);
    }
  },
);
