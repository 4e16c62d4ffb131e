// Compares clusters of emulated machines, each with eight cores, with one such machine. Needs root, cgroups, ip and tc.
//   node scripts/bench/bench-home.mjs [--smoke] [--cases=release,imatrix,quantize,short,best,best-dense,best-moe,streamed,…]
//     [--clusters=2,4,8,wifi,slow,uneven]
//     --program=DIR  another checkout, set up      --source=DIR  replaces the model of each case
//     --keep=DIR     saves events and logs         --quota=1.6   the real cores that a cluster may use
//     --skip-alone   leaves out the single machine, and with it the speed-up
// QUANTD_ISA=avx2 holds all machines to that instruction set, with which they compute longer for the same bytes.
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { load, root } from '../load.mjs';
import { setup } from '../setup.mjs';
import { CORES, Home, whyNoMachines } from './bench-machines.mjs';
import { hashSource, scratchIn } from './bench-programs.mjs';
import { downloadModel, SMOL } from './bench-source.mjs';
import { drawTimeline } from './bench-timeline.mjs';

const { values: given } = parseArgs({
  options: {
    smoke: { type: 'boolean', default: false },
    cases: { type: 'string', default: 'quantize,imatrix,release' },
    clusters: { type: 'string' },
    program: { type: 'string' },
    source: { type: 'string' },
    quota: { type: 'string', default: '1.6' },
    keep: { type: 'string' },
    'skip-alone': { type: 'boolean', default: false },
  },
});
const { smoke, keep } = given;
const BASELINE = '1';
// Both are in emulated time.
const SAMPLE_MS = 100;
// Asking takes some of the coordinator's share.
const ACTIVITIES_MS = 1000;
const GRANITE = 'ibm-granite/granite-3.1-1b-a400m-instruct';
const REPOSITORY = 'bench/bench';

// The speeds of the machines beside the first, and the Mbit/s of the real home.
const clusters = {
  1: { speeds: [1], megabits: 1000 },
  2: { speeds: [1, 1], megabits: 1000 },
  4: { speeds: [1, 1, 1, 1], megabits: 1000 },
  8: { speeds: Array(8).fill(1), megabits: 1000 },
  wifi: { speeds: [1, 1, 1, 1], megabits: 200 },
  slow: { speeds: [1, 1, 1, 1 / 3], megabits: 1000 },
  uneven: { speeds: [1, 0.5, 1, 0.5], megabits: 1000 },
};

// A small Gemma 4. As with the 26B, sending its weights takes about 8 % of the time of its release on one machine.
// A token meets most of its experts, because a narrow model would otherwise compute too little for its activations.
const mixture = {
  ...{ name: 'bench', seed: 1, dtype: 'BF16', shards: 1, vocabulary: 1024, window: 1024 },
  ...{ layers: 'SSSF'.repeat(4), hidden: 256, heads: 4, kvHeads: 2, globalKvHeads: 1 },
  ...{ headDim: 64, globalHeadDim: 128, keysAreValues: true, dense: 256 },
  experts: { count: 10, used: 8, width: 256, form: 'stacked' },
};
const tiny = {
  ...mixture,
  layers: 'SFSF',
  experts: { ...mixture.experts, count: 2, used: 2, width: 64 },
};
// Plain quantizing is so fast that it needs a larger source to be timed.
const large = { ...mixture, hidden: 1024, experts: { ...mixture.experts, count: 30, used: 2 } };
// A token meets few of its experts, so a short calibration takes less time than sending the weights.
const sparse = {
  ...{ ...mixture, layers: 'SSSF'.repeat(2), hidden: 512 },
  experts: { ...mixture.experts, count: 16, used: 2 },
};
// A real model computes far more for a byte of activations; in a smaller one, they would be the limit.
const dense = { ...mixture, hidden: 512, heads: 8, dense: 1536, experts: undefined };
// Ten layers of SmolLM2-1.7B's shapes, and that share of its vocabulary. They divide by four about as unevenly as its 24.
const smol = {
  ...{ ...dense, layers: 'F'.repeat(10), vocabulary: 20_480, hidden: 2048, dense: 8192 },
  ...{ heads: 32, kvHeads: 32, globalKvHeads: 32, globalHeadDim: 64, keysAreValues: false },
};
// The same at half the width takes a quarter of the time, but its activations weigh twice as much.
const narrow = {
  ...{ ...smol, vocabulary: 10_240, hidden: 1024, dense: 4096 },
  ...{ heads: 16, kvHeads: 16, globalKvHeads: 16 },
};
// As in a real model, half of it is enough for two windows with a layer for each of four machines.
const deep = { ...mixture, layers: 'SSSF'.repeat(8) };
const sharded = (spec) => ({ ...spec, shards: spec.layers.length });

const chunks = (count, tokens) => ['--chunks', `${smoke ? 2 : count}`, '--ctx', `${tokens}`];
const measured = (...shape) => ['--calibration', 'default', ...chunks(...shape)];
const scored = (count) => ['--score-chunks', `${smoke ? 1 : count}`];
const mixed = ['--size', 'Q4_K_M', '--type', 'Q4_K_M', '--refine'];
const best = ['--type', 'Q4_K_M', '--best'];
const defaultText = smoke ? [...chunks(2, 64), ...scored(1)] : [];

function withPasses(verb, spec, options) {
  const command = (source, out) => [verb, source, ...options, '--out', out, '--yes'];
  return {
    source: () => generated(smoke ? { ...tiny, shards: spec.shards } : spec),
    command,
    plan: (source, out) => [...command(source, out), '--dry-run'],
  };
}

const bestOf = (repository) => ({
  ...withPasses('quantize', tiny, [...best, ...defaultText]),
  ...(!smoke && { source: () => downloadModel(repository) }),
});

const imatrix = (tokens) => ({
  source: () => (smoke ? generated(tiny) : downloadModel(REAL_MODEL)),
  command: (source, out) => [
    'imatrix',
    source,
    ...chunks(70, tokens),
    '--out',
    join(out, 'm.gguf'),
  ],
  plan: (source) => ['plan', source, '--type', 'Q8_0', ...measured(70, tokens)],
  without: ['quantize', 'verify'],
});

// `plan` is the command that predicts the run; of its stages those in `without` are not part of it.
// With `workBytes` the source is on a hub, and each data directory can take half of it; the outputs are elsewhere.
// Those bytes are added for activations and Gram matrices, which are small beside a real source but larger than these.
const cases = {
  quantize: {
    source: () => generated(smoke ? tiny : large),
    command: (source, out) => ['quantize', source, '--type', 'Q4_K_M', '--out', out],
    plan: (source) => ['plan', source, '--type', 'Q4_K_M'],
  },
  imatrix: imatrix(96),
  'imatrix-long': imatrix(320),
  release: withPasses('release', mixture, [...mixed, ...measured(64, 128), ...scored(16)]),
  short: withPasses('release', sparse, [...mixed, ...measured(32, 64), ...scored(2)]),
  streamed: {
    ...withPasses('release', sharded(deep), ['--best', '--stream', ...defaultText]),
    workBytes: 208 * 2 ** 20,
  },
  'streamed-dense': {
    ...withPasses('release', sharded(dense), ['--best', '--stream', ...defaultText]),
    workBytes: 330 * 2 ** 20,
  },
  'streamed-short': {
    ...withPasses('release', sharded(mixture), [
      ...best,
      '--stream',
      ...measured(32, 64),
      ...scored(2),
    ]),
    workBytes: 112 * 2 ** 20,
  },
  best: withPasses('quantize', smol, [...best, ...defaultText]),
  'best-narrow': withPasses('quantize', narrow, [...best, ...defaultText]),
  'best-dense': bestOf(SMOL),
  'best-moe': bestOf(GRANITE),
  'tight-disks': { ...bestOf(GRANITE), workBytes: 330 * 2 ** 20 },
  // As with a gated model, the workers may not download, and get their weights through the coordinator.
  gated: { ...bestOf(GRANITE), workBytes: 330 * 2 ** 20, isGated: true },
};

async function generated(spec) {
  const path = join(fs.mkdtempSync(join(scratch, 'source-')), 'bench');
  const { writeRepeatedCheckpoint } = await load('support/checkpoints/generate.ts');
  await writeRepeatedCheckpoint(path, spec);
  return path;
}

const sum = (numbers) => numbers.reduce((total, one) => total + one, 0);
const filesIn = (folder) => fs.readdirSync(folder, { recursive: true }).sort();
const bytesIn = (folder) =>
  sum(filesIn(folder).map((file) => fs.statSync(join(folder, file)).size));

async function digestOf(folder) {
  const digest = createHash('sha256');
  for (const file of filesIn(folder).filter((name) => name.endsWith('.gguf'))) {
    for await (const part of fs.createReadStream(join(folder, file))) digest.update(part);
  }
  return digest.digest('hex').slice(0, 16);
}

/** A row of the table: what the machines used in some spans, each a pair of samples. */
function rowOf(stage, spans, home, sourceBytes) {
  const seconds = sum(spans.map(([from, to]) => to.seconds - from.seconds));
  const used = (key) =>
    home.machines.map((_, at) =>
      sum(spans.map(([from, to]) => to.machines[at][key] - from.machines[at][key])),
    );
  const [cpu, main, sent, received] = ['cpu', 'main', 'sent', 'received'].map(used);
  const traffic = [sent[0], received[0], sum(sent)].map((bytes) => bytes / sourceBytes);
  const figures = [seconds, main[0], cpu[0], sum(cpu), ...traffic].map((each) =>
    each.toFixed(2).padStart(9),
  );
  const busy = home.machines.map(({ cores }, at) => Math.round((100 * cpu[at]) / cores / seconds));
  return `  ${stage.padEnd(12)}${figures.join('')}   ${busy.join(' ')}`;
}

const stageText = ({ from, to, names }) => `${names} ${from} to ${to - 1}`;

function printRun(title, { marks, samples, events }, home, source) {
  const sourceBytes = bytesIn(source);
  const spans = marks.slice(0, -1).map((mark, at) => [mark, marks[at + 1]]);
  console.log(`\n${title}; traffic in sizes of the source, ${(sourceBytes / 1e6).toFixed(0)} MB`);
  console.log(
    '  stage         seconds 1st main  CPU 1st  CPU all  1st out   1st in all sent   busy %',
  );
  for (const stage of new Set(spans.map(([from]) => from.stage))) {
    const own = spans.filter(([from]) => from.stage === stage);
    console.log(rowOf(stage, own, home, sourceBytes));
  }
  console.log(rowOf('all', spans, home, sourceBytes));
  const [from, to] = [marks[0].machines[0], marks.at(-1).machines[0]];
  const carried = Math.max(to.sent - from.sent, to.received - from.received);
  console.log(
    `  the first link alone needs ${(carried / home.machines[0].bytesPerSecond).toFixed(1)} s`,
  );
  console.log(drawTimeline(samples, home.machines));
  for (const event of events) {
    if (event.type === 'layers') console.log(`  layers: ${event.stages.map(stageText).join(', ')}`);
    if (event.type === 'notice') console.log(`  note: ${event.text}`);
    if (event.type === 'fault') console.log(`  FAILED: ${JSON.stringify(event)}`);
  }
}

function startSampling(home, stageNow) {
  const samples = [];
  let activities = new Map();
  const sample = () => {
    const { seconds, machines } = home.sample();
    const withWhy = (usage, at) => ({ ...usage, why: activities.get(home.machines[at].name) });
    samples.push({ seconds, stage: stageNow(), machines: machines.map(withWhy) });
  };
  const ask = async () => {
    activities = await home.activities().catch(() => new Map());
  };
  const timers = [
    setInterval(() => isStopping || sample(), SAMPLE_MS / home.rate).unref(),
    setInterval(ask, ACTIVITIES_MS / home.rate).unref(),
  ];
  return { samples, stopSampling: () => timers.forEach(clearInterval) };
}

async function runCase(name, cluster, home, source) {
  const { command, plan, without = [], workBytes } = cases[name];
  const out = fs.mkdtempSync(join(scratch, 'out-'));
  const args = (words) => words(workBytes === undefined ? source : REPOSITORY, out);
  const estimate = (await home.command(args(plan))).find(({ type }) => type === 'estimate');
  const stages = estimate?.stages.filter(({ stage }) => !without.includes(stage));
  const marks = [{ stage: 'prepare', ...home.sample() }];
  const { samples, stopSampling } = startSampling(home, () => marks.at(-1)?.stage);
  const events = await home.command(args(command), ({ type, stage }) => {
    if (type === 'progress' && stage !== marks.at(-1).stage)
      marks.push({ stage, ...home.sample() });
  });
  stopSampling();
  marks.push(home.sample());
  const isa = process.env.QUANTD_ISA ? `, ${process.env.QUANTD_ISA}` : '';
  printRun(`${name}, cluster ${cluster}${isa}`, { marks, samples, events }, home, source);
  const kept = JSON.stringify({ estimate, events, marks, samples });
  if (keep) fs.writeFileSync(join(keep, `${name}-${cluster}.json`), kept);
  const digest = events.some(({ type }) => type === 'done') ? await digestOf(out) : undefined;
  fs.rmSync(out, { recursive: true });
  const predicted = sum(stages?.map(({ seconds }) => seconds ?? Number.NaN) ?? [Number.NaN]);
  return { name, cluster, seconds: marks.at(-1).seconds - marks[0].seconds, predicted, digest };
}

/** Each case has new machines, with the disks that it needs. */
async function runOnMachines(name, cluster, source) {
  const { speeds, megabits } = clusters[cluster];
  const { workBytes, isGated } = cases[name];
  const home = new Home(`quantd${process.pid}-${cluster}`, {
    program: join(resolve(given.program ?? root), 'cli/quantd'),
    scratch: join(scratch, `${name}-${cluster}`),
    rate: Number(given.quota) / (CORES * sum(speeds)),
    digests: await hashSource(source, join(scratch, name)),
    megabits,
    diskBytes: workBytes && Math.round(bytesIn(source) / 2) + workBytes,
    hub: workBytes && { folder: source, repository: REPOSITORY, isGated },
  });
  homes.add(home);
  try {
    await (cluster === BASELINE ? home.startAlone() : home.start());
    for (const speed of speeds.slice(1)) await home.join({ speed });
    await home.throttle();
    results.push(await runCase(name, cluster, home, source));
  } finally {
    for (const machine of keep ? home.machines : []) {
      const log = join(machine.data, 'log');
      if (fs.existsSync(log))
        fs.cpSync(log, join(keep, `log-${name}-${cluster}-${machine.name}`), { recursive: true });
    }
    await home.stop();
  }
}

function printSummary(names, sources) {
  console.log(
    '\ncase            cluster  seconds  speed-up  predicted s  speed-up  SHA-256 of the files',
  );
  for (const name of sources.keys()) {
    const own = names.flatMap((cluster) =>
      results.filter((result) => result.name === name && result.cluster === cluster),
    );
    const alone = own.find(({ cluster }) => cluster === BASELINE);
    for (const result of own) {
      const pair = (key, width) =>
        result[key].toFixed(1).padStart(width) +
        (alone ? (alone[key] / result[key]).toFixed(2) : '').padStart(10);
      const figures = `${pair('seconds', 8)}${pair('predicted', 13)}  ${result.digest ?? 'FAILED'}`;
      console.log(`${name.padEnd(16)}${result.cluster.padEnd(8)}${figures}`);
    }
    if (own.every(({ digest }) => digest !== undefined && digest === own[0].digest)) continue;
    console.log(`${name}: the clusters did NOT all make the same bytes`);
    process.exitCode = 1;
  }
}

function chosen(list, known) {
  const unknown = list.split(',').find((name) => !Object.hasOwn(known, name));
  if (unknown !== undefined) throw new Error(`${unknown} is none of ${Object.keys(known)}`);
  return [...new Set(list.split(','))];
}

const asked = given.clusters ?? (smoke ? '2' : '4');
const clusterNames = chosen(given['skip-alone'] ? asked : `${asked},${BASELINE}`, clusters);
const caseNames = chosen(given.cases, cases);
const why = whyNoMachines();
if (why !== undefined) {
  console.log(`several machines: left out, ${why}`);
  process.exit();
}
await setup({ dev: true });
const { REAL_MODEL } = await load('support/real-model.ts');
const scratch = scratchIn(tmpdir());
const homes = new Set();
const results = [];
// Sampling a killed machine throws, which would end this script before it has cleaned up.
let isStopping = false;
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.once(signal, async () => {
    isStopping = true;
    await Promise.all([...homes].map((home) => home.stop()));
    process.exit(1);
  });
}
if (keep) fs.mkdirSync(keep, { recursive: true });
const sources = new Map();
for (const name of caseNames) {
  const source = given.source ?? (await cases[name].source());
  if (source !== undefined) sources.set(name, source);
}
for (const [name, source] of sources) {
  for (const cluster of clusterNames) await runOnMachines(name, cluster, source);
}
printSummary(clusterNames, sources);
