/**
 * Main: runs seeds from the command line.
 *
 *   npm run simulate -- [--measure | --best] [--guests | --stream | --pooled | --pipelined] [--seed N] [--count N] [--from N]
 *   npm run simulate -- --chances
 *
 * One seed is told event by event; of many only those that fail.
 */

import { spawnSync } from 'node:child_process';
import { parseArgs } from 'node:util';
import { printChances } from './chances.ts';
import {
  type Outcome,
  simulate,
  simulateBest,
  simulateGuests,
  simulateMeasure,
  simulatePipelinedBest,
  simulatePooled,
  simulatePooledBest,
  simulateStream,
  simulateStreamedBest,
  simulateStreamedMeasure,
} from './simulate.ts';

// Node never frees a combined AbortSignal that still has a listener. A simulated crash leaves such signals behind,
// and they keep its whole run in memory.
const SEEDS_PER_PROCESS = 500;

const { values } = parseArgs({
  options: {
    measure: { type: 'boolean', default: false },
    best: { type: 'boolean', default: false },
    pooled: { type: 'boolean', default: false },
    pipelined: { type: 'boolean', default: false },
    stream: { type: 'boolean', default: false },
    guests: { type: 'boolean', default: false },
    chances: { type: 'boolean', default: false },
    seed: { type: 'string' },
    from: { type: 'string', default: '1' },
    count: { type: 'string', default: '1000' },
  },
});
const quantize = values.stream ? simulateStream : values.pooled ? simulatePooled : simulate;
const measure = values.stream ? simulateStreamedMeasure : simulateMeasure;
const best = values.stream
  ? simulateStreamedBest
  : values.pooled
    ? simulatePooledBest
    : simulateBest;
const guests = [{ owner: 'a' }, { owner: 'b' }, { owner: 'x', lies: 0.2 }, { owner: 'y', lies: 1 }];
const withGuests = (seed: number, options = {}): Promise<Outcome> =>
  simulateGuests(seed, { ...options, guests, measures: values.measure });
const searching = values.pipelined ? simulatePipelinedBest : best;
const trusted = values.best ? searching : values.measure ? measure : quantize;
const play = values.guests ? withGuests : trusted;

if (values.chances) {
  await printChances();
  process.exit(0);
}

if (values.seed !== undefined) {
  const outcome = await play(Number(values.seed), { traced: true });
  console.log(outcome.trace.join('\n'));
  console.log(JSON.stringify(outcome.scenario));
  // Exiting at once would cut off what a pipe has not taken yet.
  await new Promise((resolve) => process.stdout.write(`${summary(outcome)}\n`, resolve));
  process.exit(outcome.violation === undefined ? 0 : 1);
}

const from = Number(values.from);
const count = Number(values.count);
if (count > SEEDS_PER_PROCESS) process.exit(runInBatches() ? 0 : 1);

const startMs = performance.now();
let failed = 0;
let events = 0;
for (let seed = from; seed < from + count; seed++) {
  const outcome = await play(seed);
  events += outcome.events;
  if (outcome.violation === undefined) continue;
  failed++;
  console.log(summary(outcome));
}
const seconds = (performance.now() - startMs) / 1000;
console.log(
  `${count} seeds, ${failed} failed, ${(count / seconds).toFixed(1)} seeds/s, ${Math.round(events / count)} events a seed`,
);
process.exit(failed === 0 ? 0 : 1);

/** @returns whether all seeds passed */
function runInBatches(): boolean {
  let hasPassed = true;
  for (let done = 0; done < count; done += SEEDS_PER_PROCESS) {
    const batch = [`--from=${from + done}`, `--count=${Math.min(SEEDS_PER_PROCESS, count - done)}`];
    const args = [...process.argv.slice(1), ...batch];
    if (spawnSync(process.execPath, args, { stdio: 'inherit' }).status !== 0) hasPassed = false;
  }
  return hasPassed;
}

function summary({ seed, violation, scenario, tasks, events, virtualMs }: Outcome): string {
  const { kind, workers } = scenario;
  const measured = 'chunks' in scenario ? `${scenario.chunks} chunks, ` : '';
  const what = `${kind}, ${workers} workers, ${measured}${tasks} tasks, ${events} events, ${Math.round(virtualMs / 1000)} s`;
  return `seed ${seed} (${what}): ${violation ?? 'all is well'}`;
}
