// Records the data that users store with a released version, for the tests of all later ones.
//   node scripts/record-data.mjs CHECKOUT      that version's checkout, set up; needs root on Linux
//
// It runs in namespaces of its own: /srv is an empty folder there, so that no path of this machine is
// in the data, and a disk is as small as it has to be for outputs to go to another machine.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { load } from './load.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const INSIDE = 'QUANTD_RECORDS_IN';
const SOURCE = 'tiny-gemma4-e';
// The smallest model whose rows suit the types of a mix.
const MIX_SOURCE = 'qwen3';
// The token names it, so that a test has to listen there.
const ADDRESS = '127.0.0.1:21861';
// Records name it, so that a test has to replace it.
const HUB_PORT = 21862;
// Ten years, the longest that an invite can be good for.
const TTL = '3660d';
// Enough for the chunks that are asked for below.
const TEXT_BYTES = 1500;
// Downloaded weights repeat after this many bytes, so that they take little space in the archive.
const PERIOD_BYTES = 1028;

const recipes = {
  'every-field.toml': `# Every field that a recipe of version 1 can have.
recipe = 1
name = "As small as it gets"

[mix.shared]
tensors = [
  # These layers take keys and values from others, so that nothing is measured for theirs.
  { pattern = 'blk\\.[23]\\.attn_[kv]', type = "TQ1_0" },
  { pattern = "per_layer_token_embd", type = "TQ1_0" },
]

[calibration]
default = false
chat = false
parse-special = true
ctx = 64
chunks = 16
from-chunk = 1
process-output = false

[[output]]
name = "one-bit"
ftype = "IQ1_S"
rules = "llama.cpp"
tensors = [{ pattern = 'blk\\.0\\.attn_v', type = "Q2_K" }]
use = ["shared"]
output-tensor = "Q2_K"
token-embedding = "TQ1_0"
leave-output-tensor = false
pure = true
note = "for tests alone"
`,
  'fewest-fields.toml': 'recipe = 1\n[[output]]\nftype = "Q4_K_M"\n',
};

const UP = ['up', '--listen', ADDRESS];
const PRUNED =
  '--name Pruned --type TQ1_0 --pure --token-embedding-type TQ1_0 --prune-layers 1 --calibration none'.split(
    ' ',
  );
const SHORT_TEXT = '--ctx 64 --chunks 4'.split(' ');
const MEASURED = '--recipe every-field.toml --calibration text.txt --name Measured'.split(' ');

const [, , checkout] = process.argv;
if (checkout === undefined) {
  console.error('which checkout? node scripts/record-data.mjs CHECKOUT');
  process.exit(2);
}
const program = resolve(checkout, 'cli/quantd');
const { version } = JSON.parse(readFileSync(resolve(checkout, 'package.json'), 'utf8'));
if (process.env[INSIDE] === undefined) enter();
else await record();

function enter() {
  const folder = mkdtempSync(join(tmpdir(), 'quantd-record-'));
  const inside = `mount --bind ${folder} /srv && ip link set lo up && exec "$0" "$@"`;
  const own = ['--mount', '--net', '--pid', '--fork', '--mount-proc', '--kill-child'];
  const again = [process.execPath, ...process.argv.slice(1)];
  const env = { ...process.env, [INSIDE]: 'yes' };
  execFileSync('unshare', [...own, 'sh', '-c', inside, ...again], { stdio: 'inherit', env });
  rmSync(folder, { recursive: true });
}

/** Runs `quantd words` for the machine that has its data in /srv/NAME; `hear` gets what it says. */
async function quantd(machine, args, hear = () => undefined) {
  const child = spawn(process.execPath, [program, ...args, '--json'], {
    cwd: '/srv',
    env: { ...process.env, QUANTD_DATA: `/srv/${machine}`, HF_HOME: '/srv/hf' },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  let last;
  createInterface({ input: child.stdout }).on('line', (line) => {
    last = JSON.parse(line);
    hear(last, child);
  });
  const [code] = await once(child, 'close');
  return { code, last };
}

async function mustQuantd(machine, args) {
  const { code, last } = await quantd(machine, args);
  if (code !== 0) throw new Error(`quantd ${args[0]}: ${JSON.stringify(last)}`);
  return last;
}

/** Starts `quantd up` or `quantd join`; resolves with the first thing it says. */
function startDaemon(name, args, threads = 1) {
  return new Promise((resolve, reject) => {
    const ended = quantd(name, [...args, '--name', name, '--threads', `${threads}`], resolve);
    ended.then(({ code }) => reject(new Error(`${name} ended with ${code}`)), reject);
  });
}

function end(machine, signal) {
  const [pid] = readFileSync(`/srv/${machine}/lock`, 'utf8').split(' ');
  process.kill(Number(pid), signal);
}

/** Runs a command, and calls `interrupt` when it has begun to calibrate. */
async function interruptCalibration(machine, args, interrupt) {
  let isInterrupted = false;
  const { last } = await quantd(machine, args, (event, command) => {
    if (isInterrupted || event.stage !== 'measure' || !(event.bytesDone > 0)) return;
    isInterrupted = true;
    interrupt(command);
  });
  if (!isInterrupted || last.type === 'done')
    throw new Error(`${args[0]} was not interrupted: ${JSON.stringify(last)}`);
}

/** Two releases whose outputs lie on the machine of another member. */
async function leaveReleases() {
  const { token } = await mustQuantd('nas', ['invite', '--ttl', TTL, '--uses', '1000']);
  writeFileSync('/srv/token', `${token}\n`);
  await startDaemon('attic', ['join', token]);
  mkdirSync('/srv/small-disk');
  // Room for a matrix beside the 64 MiB that quantd leaves free, and for no output.
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=65736k', 'tmpfs', '/srv/small-disk']);
  for (const args of [
    [SOURCE, ...MEASURED],
    [MIX_SOURCE, ...PRUNED],
  ])
    await mustQuantd('nas', ['release', ...args, '--out', 'small-disk', '--leave']);
  cpSync('/srv/small-disk', '/srv/releases', { recursive: true });
}

/** A hub with the model org/tiny. */
async function serveModel() {
  const { startHubAt, TOKEN } = await load('support/hub/loopback-hub.ts');
  const { directoryRepository } = await load('support/hub/repository.ts');
  cpSync(`/srv/${MIX_SOURCE}`, '/srv/periodic', { recursive: true });
  const weights = readFileSync('/srv/periodic/model.safetensors');
  const start = 8 + Number(weights.readBigUInt64LE());
  weights.fill(Buffer.from(weights.subarray(start, start + PERIOD_BYTES)), start);
  writeFileSync('/srv/periodic/model.safetensors', weights);
  writeFileSync('/srv/hub-token', TOKEN);
  const model = await directoryRepository('/srv/periodic', { name: 'org/tiny' });
  return await startHubAt('127.0.0.1', [model], HUB_PORT);
}

/** A run of the cluster that its user has cancelled: it leaves a download, sums, and weights on the worker. */
async function cancelRun(hub) {
  const args = [
    'imatrix',
    'org/tiny',
    '--hub-url',
    hub.url,
    '--ctx',
    '64',
    '--chunks',
    '64',
    '--out',
    'never.gguf',
  ];
  await interruptCalibration('nas', args, (command) => command.kill('SIGINT'));
}

/** A published release, and runs on it that have ended in every way. */
async function leaveUpdates(hub) {
  const repository = 'me/tiny-GGUF';
  const access = ['--hub-url', hub.url, '--hub-token-file', 'hub-token'];
  const update = ['update', repository, '--out', 'published', '--yes'];
  /** Runs a command while the hub answers `path` with an error, and calls `interrupt` once it has. */
  const disturb = async (args, path, status, interrupt = () => undefined) => {
    const before = hub.asked.length;
    hub.rule({ at: 'hub', path, times: 1000, trouble: { kind: 'status', status } });
    let [command, hasEnded] = [undefined, false];
    const ended = quantd('shelf', [...args, ...access], (_, child) => {
      command = child;
    }).finally(() => {
      hasEnded = true;
    });
    while (!hasEnded && !hub.asked.slice(before).some(({ url }) => url.includes(path)))
      await sleep(20);
    interrupt(command);
    const { code, last } = await ended;
    if (code === 0) throw new Error(`${args[0]} was not disturbed: ${JSON.stringify(last)}`);
    hub.calm();
  };
  const kill = () => end('shelf', 'SIGKILL');
  const plain = ['--type', 'Q4_0', '--calibration', 'none', '--no-score', '--out', 'published'];
  await mustQuantd('shelf', ['release', 'org/tiny', ...plain, '--publish', repository, ...access]);
  await mustQuantd('shelf', ['reproduce', repository, ...access]);
  // Run 3 is killed, run 4 fails, run 5 is paused and then cancelled, and run 6 is killed.
  await disturb([...update, '--by', 'Abandoned'], 'org/tiny/tree', 503, kill);
  await disturb([...update, '--add', 'TQ2_0'], `${repository}/commit`, 403);
  const publish = ['publish', 'published/tiny-GGUF', '--yes'];
  await disturb(publish, `${repository}/commit`, 503, (command) => command.kill('SIGTERM'));
  await mustQuantd('shelf', ['cancel', '5']);
  await disturb([...update, '--add', 'TQ1_0'], `${repository}/commit`, 503, kill);
  for (const [file, bytes] of hub.uploads.repositories.get(repository).files) {
    const path = join('/srv/repository', file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, bytes);
  }
}

/** The releases of `--best` and of `--refine`, and an imatrix. */
async function makeFiles() {
  const release = [
    'release',
    MIX_SOURCE,
    ...SHORT_TEXT,
    '--score-chunks',
    '2',
    '--out',
    'releases',
  ];
  await mustQuantd('studio', [...release, '--name', 'Best', '--type', 'Q2_K', '--best']);
  const refined = ['--type', 'Q2_K_R', '--refine', '--calibration', 'default'];
  await mustQuantd('studio', [...release, '--name', 'Refined', ...refined]);
  await mustQuantd('studio', ['imatrix', MIX_SOURCE, ...SHORT_TEXT, '--out', 'imatrix.gguf']);
}

/** A run that waits behind another one when their daemon is stopped. */
async function leaveQueue() {
  const waiting = ['quantize', MIX_SOURCE, '--type', 'Q4_K_M', '--refine', ...SHORT_TEXT];
  const first = ['quantize', MIX_SOURCE, '--type', 'Q4_K_M', '--calibration', 'default'];
  await interruptCalibration(
    'desk',
    [...first, '--ctx', '64', '--chunks', '64', '--out', 'first'],
    async () => {
      await mustQuantd('desk', [
        ...waiting,
        '--calibration',
        'default',
        '--out',
        'second',
        '--detach',
      ]);
      end('desk', 'SIGTERM');
    },
  );
}

async function record() {
  cpSync(join(root, 'fixtures', SOURCE), `/srv/${SOURCE}`, { recursive: true });
  cpSync(join(root, 'fixtures/published', MIX_SOURCE), `/srv/${MIX_SOURCE}`, { recursive: true });
  for (const [file, text] of Object.entries(recipes)) writeFileSync(`/srv/${file}`, text);
  const text = readFileSync(join(root, 'fixtures/evaluation.txt'));
  writeFileSync('/srv/text.txt', text.subarray(0, TEXT_BYTES));
  await makeFiles();
  const hub = await serveModel();
  await leaveUpdates(hub);
  // The slowest kernels leave time to interrupt a calibration.
  process.env.QUANTD_ISA = 'scalar';
  await leaveQueue();
  await startDaemon('nas', UP, 0);
  await leaveReleases();
  await cancelRun(hub);
  await hub.close();
  for (const machine of ['attic', 'nas']) end(machine, 'SIGTERM');
  while (['attic', 'nas', 'desk'].some((machine) => existsSync(`/srv/${machine}/lock`)))
    await sleep(100);

  const folder = join(root, 'fixtures/released', version);
  mkdirSync(folder, { recursive: true });
  const archive = join(folder, 'data.tar.gz');
  const machines = ['nas', 'attic', 'desk', 'studio', 'shelf'];
  const folders = [...machines, 'releases', 'first', 'periodic', 'published', 'repository'];
  const kept = [...folders, 'imatrix.gguf', 'token', 'text.txt', ...Object.keys(recipes)];
  // The larger of the outputs would be most of it, and shows nothing that the other does not.
  // The default text comes with every version, and a daemon writes the random bytes of its reserve again.
  const omitted = ['Measured-one-bit.gguf', 'quantd-default-2.jsonl', 'api.sock', 'reserve'];
  const left = omitted.map((name) => `--exclude=${name}`);
  execFileSync('tar', ['--create', '--gzip', '--file', archive, '-C', '/srv', ...left, ...kept]);
  console.log(archive);
}
