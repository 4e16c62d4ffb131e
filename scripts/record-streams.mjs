// @ts-check
// Record streams: what a released version leaves on the disk when it is killed while it streams a source.
//   unshare --mount sh -c 'mount -t tmpfs tmpfs /srv && node scripts/record-streams.mjs CHECKOUT'
//
// CHECKOUT is that version's, set up. /srv has to be empty, so that no path of this machine is in the data.
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { load, root } from './load.mjs';

const checkout = resolve(process.argv[2] ?? '');
const { STREAMS, STREAMED_MODEL, RECORDED_IN, streamedRepository } =
  await load('released/streams.ts');
const { startHub } = await load('support/hub/loopback-hub.ts');
const hub = await startHub(streamedRepository(join(root, 'fixtures')));

/** @param {{ name: string, download: number, options: string[] }} stream */
async function killHalfway({ name, download, options }) {
  const data = join(RECORDED_IN, name);
  const args = ['quantize', STREAMED_MODEL, '--hub-url', hub.url, '--stream', '--yes', '--json'];
  const places = ['--data', data, '--out', `${data}-out`];
  const command = spawn(
    process.execPath,
    [join(checkout, 'cli/quantd'), ...args, ...options, ...places],
    {
      // The slowest kernels, so that there is a middle to be killed in.
      env: { ...process.env, QUANTD_ISA: 'scalar' },
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  );
  let [starts, isKilled] = [0, false];
  for await (const line of createInterface({ input: command.stdout })) {
    const { type, stage, bytesDone, bytesTotal } = JSON.parse(line);
    if (type === 'done') throw new Error(`${name} was over before it was killed`);
    if (type !== 'progress' || stage !== 'stream' || isKilled) continue;
    // Each download reports its start twice.
    if (bytesDone === 0) starts++;
    isKilled = starts > 2 * (download - 1) && bytesDone > bytesTotal / 4;
    if (isKilled)
      process.kill(Number.parseInt(readFileSync(join(data, 'lock'), 'utf8'), 10), 'SIGKILL');
  }
  if (!isKilled) throw new Error(`${name} has failed`);
}

for (const stream of STREAMS) await killHalfway(stream);
await hub.close();
const { version } = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8'));
const archive = join(root, 'fixtures/released', version, 'streams.tar.gz');
// The records of the runs name this hub's port, and the downloads would be most of the archive.
const omitted = ['runs', 'hub', 'log', 'lock', 'api.sock'].map((name) => `--exclude=${name}`);
execFileSync('tar', [
  '--create',
  '--gzip',
  '--sparse',
  '--file',
  archive,
  '-C',
  RECORDED_IN,
  ...omitted,
  '.',
]);
console.log(archive);
