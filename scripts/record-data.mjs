// Record data: what a released version leaves on disks, for the tests of all later ones.
//   node scripts/record-data.mjs CHECKOUT      that version's checkout, set up; needs root on Linux
//
// It runs in namespaces of its own: /srv is an empty folder there, so that no path of this machine is
// in the data, and a disk is as small as it has to be for outputs to go to another machine.
// The record stays small by leaving out what earlier ones cover and has not changed since: method 1, tuning,
// and `--best` killed with a local source.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { load } from './load.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const INSIDE = 'QUANTD_RECORDS_IN';
const SOURCE = 'tiny-gemma4-e';
// The smallest model whose rows suit the types of a mix.
const MIX_SOURCE = 'qwen3';
// The token names it, so that a test has to listen there.
const ADDRESS = '127.0.0.1:21861';
// Ten years, the longest that an invite can be good for.
const TTL = '3660d';
// Enough for the chunks that are asked for below.
const TEXT_BYTES = 1500;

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
const MEASURED = '--recipe every-field.toml --calibration text.txt --name Measured'.split(' ');

const [, , checkout] = process.argv;
if (checkout === undefined) {
  console.error('which checkout? node scripts/record-data.mjs CHECKOUT');
  process.exit(2);
}
const program = resolve(checkout, 'cli/quantd');
const { version } = JSON.parse(readFileSync(resolve(checkout, 'package.json'), 'utf8'));
const { prunedRelease } = await load('released/streams.ts');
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
    env: { ...process.env, QUANTD_DATA: `/srv/${machine}` },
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

/** Runs a command, and kills its daemon when more than a share of a stage is done. */
async function killPast(machine, stage, share, args) {
  const { last } = await quantd(machine, args, (event) => {
    const isPast = event.stage === stage && event.bytesDone > share * event.bytesTotal;
    if (event.type === 'progress' && isPast) end(machine, 'SIGKILL');
  });
  if (last.type === 'done') throw new Error(`${args[0]} was over before it was killed`);
}

/** Two releases whose outputs lie on the machine of another member. */
async function leaveReleases() {
  const { token } = await mustQuantd('nas', ['invite', '--ttl', TTL, '--uses', '1000']);
  writeFileSync('/srv/token', `${token}\n`);
  await startDaemon('attic', ['join', token]);
  mkdirSync('/srv/small-disk');
  // Room for a matrix beside the 64 MiB that quantd leaves free, and for no output.
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=65736k', 'tmpfs', '/srv/small-disk']);
  const pruned = prunedRelease(version);
  for (const args of [
    [SOURCE, ...MEASURED],
    [basename(pruned.fixture), ...pruned.options],
  ])
    await mustQuantd('nas', ['release', ...args, '--out', 'small-disk', '--leave']);
  cpSync('/srv/small-disk', '/srv/releases', { recursive: true });
  for (const machine of ['attic', 'nas']) end(machine, 'SIGTERM');
}

/** A release of the best file, by the best method of that version. */
async function releaseBest() {
  const outputs = '--name Best --type Q2_K --best --score-chunks 2 --out releases'.split(' ');
  await mustQuantd('studio', ['release', MIX_SOURCE, ...outputs, '--ctx', '64', '--chunks', '4']);
}

/** The commands whose results the next version corrects: all finished, and a mix also interrupted. */
async function leaveCorrected() {
  const { CORRECTED_COMMANDS, interruptedCommand, writeCorrectedSources } =
    await load('released/corrected.ts');
  writeCorrectedSources(join(root, 'fixtures'), '/srv');
  const interrupted = interruptedCommand(version);
  const commands = (CORRECTED_COMMANDS[version] ?? []).map(({ args }) => args);
  for (const args of [...commands, interrupted])
    await mustQuantd('porch', [...args, '--out', 'finished']);
  process.env.QUANTD_ISA = 'scalar';
  await killPast('cellar', 'measure', 0, [...interrupted, '--out', 'begun']);
  delete process.env.QUANTD_ISA;
}

/** Kills a measurement, and an output whose measurement is complete. */
async function leaveUnfinished() {
  // The slowest kernels, so that there is a middle to be killed in.
  process.env.QUANTD_ISA = 'scalar';
  const text = ['--calibration', 'text.txt', '--ctx', '64', '--chunks', '20'];
  // A daemon that starts continues with what was unfinished, so each has a machine of its own.
  await killPast('shelf', 'measure', 0.5, [
    'imatrix',
    SOURCE,
    ...text,
    '--out',
    'unfinished/matrix.gguf',
  ]);
  const quantize = ['quantize', SOURCE, ...MEASURED, '--out', 'unfinished', '--threads', '1'];
  // What is under way when a run is told to end is durable; what a killed one wrote since is not.
  await quantd('desk', quantize, (event, command) => {
    if (event.type === 'progress' && event.stage === 'quantize') command.kill('SIGINT');
  });
  await killPast('desk', 'quantize', 0, quantize);
}

async function record() {
  cpSync(join(root, 'fixtures', SOURCE), `/srv/${SOURCE}`, { recursive: true });
  cpSync(join(root, 'fixtures/published', MIX_SOURCE), `/srv/${MIX_SOURCE}`, { recursive: true });
  for (const [file, text] of Object.entries(recipes)) writeFileSync(`/srv/${file}`, text);
  const text = readFileSync(join(root, 'fixtures/evaluation.txt'));
  writeFileSync('/srv/text.txt', text.subarray(0, TEXT_BYTES));
  await startDaemon('nas', UP);
  await leaveReleases();
  await releaseBest();
  await leaveCorrected();
  await leaveUnfinished();

  const folder = join(root, 'fixtures/released', version);
  mkdirSync(folder, { recursive: true });
  const archive = join(folder, 'data.tar.gz');
  const folders = [
    'nas',
    'attic',
    'desk',
    'shelf',
    'studio',
    'cellar',
    'releases',
    'finished',
    'begun',
    'unfinished',
  ];
  const kept = [...folders, 'token', 'text.txt', ...Object.keys(recipes)];
  // The larger of the outputs would be most of it, and shows nothing that the other does not.
  // The default text comes with every version.
  const omitted = ['Measured-one-bit.gguf', 'quantd-default-2.jsonl', 'api.sock'];
  const left = omitted.map((name) => `--exclude=${name}`);
  execFileSync('tar', ['--create', '--gzip', '--file', archive, '-C', '/srv', ...left, ...kept]);
  console.log(archive);
}
