// @ts-check
// Record streams: what a released version leaves on the disk when it is killed while it streams a source.
//   unshare --mount sh -c 'mount -t tmpfs tmpfs /srv && node scripts/record-streams.mjs CHECKOUT'
//
// CHECKOUT is that version's, set up. /srv has to be empty, so that no path of this machine is in the data.
import { execFileSync, spawn } from 'node:child_process';
import { mkdirSync, readFileSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { load, root } from './load.mjs';

// The head of a journal, and the record of its kernels.
const EMPTY_JOURNAL_BYTES = 88;
// quantd leaves 64 MiB free. The rest has space for the sums, but not for the source too.
const POOLED_DISK = 'size=73m,mode=700';

const checkout = resolve(process.argv[2] ?? '');
const { version } = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8'));
const { listStreams, POOLED, pooledRepository, STREAMED_MODEL, RECORDED_IN, streamedRepository } =
  await load('released/streams.ts');
const { startHub } = await load('support/hub/loopback-hub.ts');
const hub = await startHub(streamedRepository(join(root, 'fixtures')), await pooledRepository());

/** Yields the events of a command. @param {string} name of its data directory @param {string[]} args */
async function* run(name, args) {
  const words = [join(checkout, 'cli/quantd'), ...args, '--data', join(RECORDED_IN, name)];
  const command = spawn(process.execPath, [...words, '--json'], {
    env: { ...process.env, HF_ENDPOINT: hub.url },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  for await (const line of createInterface({ input: command.stdout })) yield JSON.parse(line);
}

/** @param {{ name: string, options: string[] }} stream */
function stream({ name, options }) {
  const out = join(RECORDED_IN, `${name}-out`);
  return run(name, ['quantize', STREAMED_MODEL, '--stream', '--yes', '--out', out, ...options]);
}

/** @param {string} name */
function kill(name) {
  const lock = readFileSync(join(RECORDED_IN, name, 'lock'), 'utf8');
  process.kill(Number.parseInt(lock, 10), 'SIGKILL');
}

/** @param {{ name: string, download: number, options: string[] }} wanted */
async function killHalfway(wanted) {
  const { name, download } = wanted;
  let [starts, isKilled] = [0, false];
  for await (const { type, stage, bytesDone, bytesTotal } of stream(wanted)) {
    if (type === 'done') throw new Error(`${name} was over before it was killed`);
    if (type !== 'progress' || stage !== 'stream' || isKilled) continue;
    // Each download reports its start twice.
    if (bytesDone === 0) starts++;
    isKilled = starts > 2 * (download - 1) && bytesDone > bytesTotal / 4;
    if (isKilled) kill(name);
  }
  if (!isKilled) throw new Error(`${name} has failed`);
}

/** No event says when the first blocks are stored, so this watches their journal. */
async function killPooled() {
  const { name, worker, model, options } = POOLED;
  mkdirSync(join(RECORDED_IN, name));
  execFileSync('mount', ['-t', 'tmpfs', '-o', POOLED_DISK, 'tmpfs', join(RECORDED_IN, name)]);
  const up = ['up', '--listen', '127.0.0.1:0', '--name', name, '--threads', '1'];
  const { invite } = (await run(name, up).next()).value;
  await run(worker, ['join', invite.token, '--name', worker, '--threads', '1']).next();
  const out = join(RECORDED_IN, `${name}-out`);
  const args = [model, ...options, '--out', out];
  const journal = join(out, '.quantd/pooled-Q4_0_MIXR.gguf.runs');
  let isKilled = false;
  const killBoth = () => {
    clearInterval(polling);
    for (const machine of [name, worker]) kill(machine);
    isKilled = true;
  };
  const polling = setInterval(() => {
    const bytes = statSync(journal, { throwIfNoEntry: false })?.size ?? 0;
    if (bytes > EMPTY_JOURNAL_BYTES) killBoth();
  }, 1);
  let isPooled = false;
  for await (const { type, text } of run(name, ['quantize', ...args, '--yes']))
    isPooled ||= type === 'notice' && text.includes('spread over the cluster');
  if (isKilled && isPooled) return;
  if (!isKilled) killBoth();
  throw new Error(`${name} was not killed while its worker kept the source`);
}

await killPooled();
// The slowest kernels, so that a tiny model has a middle to be killed in.
process.env.QUANTD_ISA = 'scalar';
for (const wanted of listStreams(version)) await killHalfway(wanted);
await hub.close();
const archive = join(root, 'fixtures/released', version, 'streams.tar.gz');
// The records of the runs name this hub's port, and the downloaded files would be most of the archive.
const downloads = ['files', 'parts', 'segments'].map((folder) => `hub/*streamed/*/${folder}`);
const omitted = ['runs', ...downloads, 'log', 'lock', 'api.sock'];
const options = ['--create', '--gzip', '--sparse', ...omitted.map((name) => `--exclude=${name}`)];
execFileSync('tar', [...options, '--file', archive, '-C', RECORDED_IN, '.']);
console.log(archive);
