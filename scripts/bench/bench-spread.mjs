// @ts-check
// Bench of a queue: `release --best --spread` of eight models from a hub, on members and with guests, beside one
// machine without `--spread`. Machines and links are scaled as in bench-home.mjs. Needs root, cgroups, ip and tc.
//   node scripts/bench/bench-spread.mjs [--smoke] [--clusters=1,4,wifi,guests] [--core=0.2]
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { load, root } from '../load.mjs';
import { setup } from '../setup.mjs';
import { CORES, Home, whyNoMachines } from './bench-machines.mjs';
import { scratchIn } from './bench-programs.mjs';

/** @typedef {{ machines: number, megabits: number, guests?: { down: number, up: number } }} Cluster */

const { values: given } = parseArgs({
  options: {
    smoke: { type: 'boolean', default: false },
    clusters: { type: 'string' },
    core: { type: 'string' },
  },
});
const { smoke } = given;
const program = join(root, 'cli/quantd');
const core = Number(given.core ?? (smoke ? 0.4 : 0.2));

/** The Mbit/s are those of the real home. @type {Record<string, Cluster>} */
const clusters = {
  1: { machines: 1, megabits: 1000 },
  4: { machines: smoke ? 2 : 4, megabits: 1000 },
  wifi: { machines: smoke ? 2 : 4, megabits: 200 },
  guests: { machines: smoke ? 3 : 7, megabits: 1000, guests: { down: 200, up: 20 } },
};
const repositories = Array.from({ length: smoke ? 2 : 8 }, (_, at) => `bench/model-${at + 1}`);

// Planning and signing a run take the coordinator seconds at any size, which would dominate a smaller model.
const model = {
  ...{ name: 'bench', seed: 1, dtype: 'BF16', shards: 1, vocabulary: 1024, window: 1024 },
  ...{ kvHeads: 2, globalKvHeads: 1, headDim: 64, globalHeadDim: 128, keysAreValues: true },
  ...(smoke
    ? { layers: 'SF', hidden: 256, heads: 4, dense: 256 }
    : { layers: 'SSSSF', hidden: 512, heads: 8, dense: 1536 }),
};
// With the default tokens, a byte of output takes as much computing as one of a real 8B.
const options = smoke
  ? ['--type', 'Q4_K_M', '--chunks', '2', '--ctx', '16', '--score-chunks', '1']
  : [];

/** @param {number[]} numbers */
const sum = (numbers) => numbers.reduce((total, one) => total + one, 0);

/** The checksums of all releases, and the bytes of their GGUFs. @param {string} out */
function readReleases(out) {
  const files = fs.readdirSync(out, { recursive: true, encoding: 'utf8' }).sort();
  const ending = (/** @type {string} */ end) =>
    files.filter((file) => file.endsWith(end)).map((file) => join(out, file));
  return {
    sums: ending('SHA256SUMS').map((path) => fs.readFileSync(path, 'utf8')),
    bytes: sum(ending('.gguf').map((path) => fs.statSync(path).size)),
  };
}

/** @param {string} name @param {Cluster} cluster */
async function runCluster(name, cluster) {
  const { machines, megabits, guests } = cluster;
  const home = new Home(`quantd${process.pid}-${name}`, {
    program,
    scratch: join(scratch, name),
    rate: core / CORES,
    megabits,
  });
  homes.add(home);
  try {
    await home.start();
    const hubUrl = await home.startHub(source, repositories.join());
    const agreed = guests ? repositories.map((repository) => `--agree=${repository}`) : [];
    const member = { guest: guests, args: ['--ram=1GiB', ...agreed] };
    for (let at = 1; at < machines; at++) await home.join(member);
    await home.throttle();
    const out = join(scratch, `out-${name}`);
    const command = ['release', ...repositories, '--best', ...options, '--yes'];
    command.push('--hub-url', hubUrl, '--out', out);
    const start = home.sample().seconds;
    const secondsSoFar = () => home.sample().seconds - start;
    await home.command(machines > 1 ? [...command, '--spread'] : command, (event) => {
      if (event.type === 'fault') console.log(`${name} FAILED: ${JSON.stringify(event)}`);
      if (event.type !== 'done') return;
      const makers = event.peers.map(nameOf).join(' and ');
      console.log(`${name}: a run by ${makers} after ${secondsSoFar().toFixed(0)} s`);
    });
    const seconds = secondsSoFar();
    const [{ cpu = 0, received = 0 } = {}] = home.sample().machines;
    console.log(
      `${name}: the coordinator used ${cpu.toFixed(0)} CPU s, and received ${(received / 1e6).toFixed(0)} MB`,
    );
    console.log(`${name}: ${seconds.toFixed(1)} s`);
    return { name, seconds, ...readReleases(out) };
  } finally {
    await home.stop();
  }
}

/** @param {{ name: string }} machine */
const nameOf = ({ name }) => name;

const names = (given.clusters ?? Object.keys(clusters).join()).split(',');
const chosen = names.map((name) => {
  const cluster = clusters[name];
  if (cluster === undefined) throw new Error(`${name} is none of ${Object.keys(clusters)}`);
  return { name, cluster };
});
const why = whyNoMachines();
if (why !== undefined) {
  console.log(`a queue on several machines: left out, ${why}`);
  process.exit();
}
await setup({ dev: true });
const scratch = scratchIn(tmpdir());
const source = join(scratch, 'bench');
/** @type {Set<Home>} */
const homes = new Set();
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, async () => {
    await Promise.all([...homes].map((home) => home.stop()));
    process.exit(1);
  });
}
const { writeRepeatedCheckpoint } = await load('support/checkpoints/generate.ts');
await writeRepeatedCheckpoint(source, model);

/** @param {typeof chosen} list */
async function runInTurn(list) {
  const results = [];
  for (const { name, cluster } of list) results.push(await runCluster(name, cluster));
  return results;
}

// One machine takes longest and needs little of this computer, so it runs beside the clusters.
const lanes = [
  chosen.filter(({ name }) => name === '1'),
  chosen.filter(({ name }) => name !== '1'),
];
const results = (await Promise.all(lanes.map(runInTurn))).flat();

const alone = results.find(({ name }) => name === '1');
console.log('\ncluster  seconds  speed-up  the guests’ uploads alone take');
for (const { name, seconds, bytes, sums } of results) {
  const { guests, machines = 0 } = clusters[name] ?? {};
  const gain = alone ? (alone.seconds / seconds).toFixed(2) : '';
  // If guests made every release: one copy of the outputs, over all their lines.
  const lines = guests && (machines - 1) * 125_000 * guests.up;
  const limit = lines ? `  ${(bytes / lines).toFixed(1)} s` : '';
  console.log(`${name.padEnd(7)}${seconds.toFixed(1).padStart(9)}${gain.padStart(10)}${limit}`);
  if (sums.length === repositories.length && sums.join() === results[0]?.sums.join()) continue;
  console.log(`${name} did NOT make the same releases`);
  process.exitCode = 1;
}
