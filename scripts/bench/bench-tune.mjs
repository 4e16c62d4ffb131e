// @ts-check
// Bench tune: what a chunk of a training step costs beside a forward pass, on one thread.
// docs/internals/tune.md has results.
//   node scripts/bench/bench-tune.mjs BF16.gguf FILE.gguf
//     --ctx N       tokens per chunk (default: 512)
//     --rounds N    the best of this many counts (default: 3)
import { parseArgs } from 'node:util';
import { load } from '../load.mjs';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '3' },
    ctx: { type: 'string', default: '512' },
  },
});
const [source, file] = positionals;
if (source === undefined || file === undefined) {
  console.error('usage: node scripts/bench/bench-tune.mjs BF16.gguf FILE.gguf');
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
  for (let round = 0; round < Number(options.rounds); round++) {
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
