// Bench of measuring on two machines of one core each, beside one such machine.
//   node scripts/bench/bench-measure-cluster.mjs [--smoke] [--turns=5] [--model=26b|small]
// The model has eight layers: of the 26B shapes with the eight experts that a token meets, so that what
// is computed for each byte between two machines is a quarter of what it is with all thirty layers;
// or `small`, with a third of the weights and less than half as much for each byte. Each worker is held
// to a core of its own; the coordinator computes nothing. What is timed is from the first step to the
// last, without the weights' way to the workers. In turns: one worker; two as replicas of all layers;
// two as stages, at least 32 micro-batches long.

import { execFileSync } from 'node:child_process';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { ask, startDaemon, stopDaemons, untilMembers } from '../daemons.mjs';
import { load } from '../load.mjs';
import { setup } from '../setup.mjs';
import { eventsOf, median, runQuantd, scratchIn } from './bench-programs.mjs';

const CTX = 256;
const common = {
  ...{ name: 'bench', seed: 1, dtype: 'BF16', shards: 1, vocabulary: 2048, window: 1024 },
  ...{ layers: 'SSSFSSSF', globalKvHeads: 2, keysAreValues: true },
};
const experts = { count: 8, used: 2, width: 1024, form: 'stacked' };
const models = {
  '26b': {
    ...common,
    ...{ hidden: 2816, heads: 16, kvHeads: 8, headDim: 256, globalHeadDim: 512, dense: 2112 },
    experts: { ...experts, used: 8, width: 704 },
  },
  small: {
    ...common,
    ...{ hidden: 1024, heads: 8, kvHeads: 4, headDim: 128, globalHeadDim: 256, dense: 2048 },
    experts,
  },
  smoke: {
    ...common,
    ...{ layers: 'SSSF', hidden: 256, heads: 4, kvHeads: 4, headDim: 64, globalHeadDim: 128 },
    ...{ dense: 512, experts: { ...experts, width: 256 } },
  },
};

/** A coordinator with so many workers, the first on core 0, the next on core 1. */
async function startCluster(scratch, name, workers) {
  const data = (each) => join(scratch, `${name}-${each}`);
  const up = ['up', '--listen', '127.0.0.1:0', '--threads', '0'];
  const { invite } = await startDaemon(`${name}-nas`, up, data('nas'));
  for (let core = 0; core < workers; core++) {
    await startDaemon(
      `${name}-w${core}`,
      ['join', invite.token, '--threads', '1'],
      data(`w${core}`),
    );
    const { pid } = await ask(data(`w${core}`), '/v1/status');
    pinTo(core, pid);
  }
  await untilMembers(data('nas'), workers + 1);
  return data('nas');
}

/** Every thread of the process, and those that it starts later. */
function pinTo(core, pid) {
  execFileSync('taskset', ['-a', '-c', '-p', String(core), String(pid)], { stdio: 'ignore' });
}

/** Seconds from the first step to the last. */
async function timeRun(source, out, data, args) {
  // A matrix that an earlier turn has measured would be taken as it is.
  await runQuantd(['clean', '--all', '--yes'], data);
  const all = ['imatrix', source, '--out', out, '--ctx', String(CTX), '--overwrite', ...args];
  const events = eventsOf(await runQuantd(all, data));
  const steps = events.filter(({ type, stage }) => type === 'progress' && stage === 'measure');
  const first = steps.find(({ bytesDone }) => bytesDone > 0);
  const last = steps.at(-1);
  if (first === undefined)
    throw new Error(`nothing was measured: ${JSON.stringify(events.at(-1))}`);
  const done = last.bytesDone - first.bytesDone;
  const seconds = (Date.parse(last.ts) - Date.parse(first.ts)) / 1000;
  return { seconds: (seconds * last.bytesTotal) / done, sha256: shaOf(events) };
}

const shaOf = (events) => events.find(({ type }) => type === 'imatrix')?.sha256;

await setup({ dev: true });
const { values } = parseArgs({
  options: {
    smoke: { type: 'boolean', default: false },
    turns: { type: 'string', default: '5' },
    model: { type: 'string', default: '26b' },
  },
});
const { smoke, turns, model } = values;
if (availableParallelism() < 2) {
  console.log('measuring on two cores: left out, this machine has one');
  process.exit();
}
const scratch = scratchIn(tmpdir());
try {
  const source = join(scratch, 'source');
  const { writeCheckpoint } = await load('support/checkpoints/generate.ts');
  await writeCheckpoint(source, models[smoke ? 'smoke' : model]);
  const one = await startCluster(scratch, 'one', 1);
  const two = await startCluster(scratch, 'two', 2);
  const chunks = smoke ? 4 : 64;
  const same = ['--chunks', String(chunks), '--wave', '2'];
  const ways = [
    { name: 'one worker', data: one, words: same, goal: undefined },
    { name: 'two replicas', data: two, words: [...same, '--replicas', '2'], goal: 1.8 },
    { name: `two stages, ${chunks / 2} waves`, data: two, words: same, goal: 1.75 },
  ];
  const seconds = ways.map(() => []);
  const digests = new Set();
  for (let turn = 0; turn < (smoke ? 1 : Number(turns)); turn++) {
    for (const [index, { data, words: args }] of ways.entries()) {
      const out = join(scratch, `${turn}-${index}.gguf`);
      const run = await timeRun(source, out, data, args);
      seconds[index].push(run.seconds);
      digests.add(run.sha256);
    }
  }
  console.log(
    `\n${smoke ? 'smoke' : model}: measuring ${chunks} chunks of ${CTX} tokens, median of ${seconds[0].length}`,
  );
  for (const [index, { name, goal }] of ways.entries()) {
    const ratio = median(seconds[0]) / median(seconds[index]);
    const wanted = goal === undefined ? '' : `  ${ratio.toFixed(2)}× (aim ≥ ${goal}×)`;
    console.log(`  ${name.padEnd(22)} ${median(seconds[index]).toFixed(1).padStart(7)} s${wanted}`);
  }
  console.log(`  importance matrices that differ: ${digests.size - 1}`);
} finally {
  await stopDaemons();
}
