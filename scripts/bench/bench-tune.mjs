// @ts-check
// Bench tune: what a training step costs beside a forward pass, and what `quantd tune` gains in libllama.
// docs/tune.md has results. Without --work it only times one chunk, on one thread.
//   node scripts/bench/bench-tune.mjs BF16.gguf FILE.gguf
//     --work DIR    also tune the file into DIR, and compare both with bench-divergence.mjs
//     --steps N     of that tuning (default: 64)
//     --ctx N       tokens per chunk (default: 512)
import { execFileSync } from 'node:child_process';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { load, root } from '../load.mjs';

const ROUNDS = 3;

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: 'string' },
    steps: { type: 'string', default: '64' },
    ctx: { type: 'string', default: '512' },
  },
});
const [source, file] = positionals;
if (source === undefined || file === undefined) {
  console.error('usage: node scripts/bench/bench-tune.mjs BF16.gguf FILE.gguf [--work DIR]');
  process.exit(2);
}

/** @param {() => Promise<unknown>} work */
async function cpuSeconds(work) {
  const start = process.cpuUsage();
  await work();
  const { user, system } = process.cpuUsage(start);
  return (user + system) / 1e6;
}

/** The forward pass ends at the logits of both models, as the step does. Any targets take as long. */
async function timeChunk(/** @type {Stack} */ { model, body, head, activations, inputs, signal }) {
  const ones = (/** @type {number} */ from, /** @type {number} */ to) =>
    new Float32Array(
      model.factors
        .slice(from, to)
        .flat()
        .reduce((sum, { count }) => sum + count, 0),
    ).fill(1);
  const targets = new Float32Array(model.positions + activations.length);
  const forward = async () => {
    const passed = await body.forward({ activations, inputs, factors: ones(0, body.to), signal });
    const factors = ones(head.from, head.to);
    return { passed, job: { ...passed, factors, inputs: targets, signal } };
  };
  const compare = async () => head.forward((await forward()).job);
  const step = async () => {
    const { passed, job } = await forward();
    await passed.backward((await head.differentiateLoss(job)).activations);
  };
  const least = { forward: Number.POSITIVE_INFINITY, step: Number.POSITIVE_INFINITY };
  for (let round = 0; round < ROUNDS; round++) {
    least.forward = Math.min(least.forward, await cpuSeconds(compare));
    least.step = Math.min(least.step, await cpuSeconds(step));
  }
  return least;
}

/** @typedef {import('../../cluster-tests/tune/open-stack.ts').Stack} Stack */
const { openStack } = await load('tune/open-stack.ts');
/** @type {Stack} */
const stack = await openStack(file, { positions: Number(options.ctx), source, precision: 'I8' });
const { forward, step } = await timeChunk(stack);
stack.close();
console.log(
  `CPU seconds for a chunk: forward ${forward.toFixed(2)}, forward and backward ${step.toFixed(2)}, ratio ${(step / forward).toFixed(2)}`,
);

if (options.work !== undefined) {
  const tuned = join(options.work, `tuned-${options.steps}-${basename(file)}`);
  const how = ['--steps', options.steps, '--ctx', options.ctx, '--solo', '--yes'];
  for (const [script = '', ...args] of [
    ['cli/quantd', 'tune', source, file, '--out', tuned, ...how],
    ['scripts/bench/bench-divergence.mjs', source, file, tuned, '--work', options.work],
  ]) {
    execFileSync(process.execPath, [join(root, script), ...args], { stdio: 'inherit' });
  }
}
