// @ts-check
// Bench best: time, peak memory and peak disk of `quantize --best`, in each checkout in turn.
//   node scripts/bench/bench-best.mjs [SOURCE] [--type Q4_K_M] [--program CHECKOUT]…
//     --release            runs `release --best` instead, by default with the types that it chooses
//     --recipe FILE        adds the outputs of a recipe, such as a plain type
//     --threads N          default: 1
//     --keep DIR           leaves each checkout's outputs in DIR/CHECKOUT/out
//     --kernels ADDON      also runs this checkout with another quantd.node, such as a package's; repeatable
//     --rounds N           alternates N times, and compares the median CPU times
//     --chunks N           calibrates on fewer chunks, for short runs
// SOURCE is a directory; by default a generated thirtieth of Gemma 4 26B: one layer, and that share of the vocabulary.
// `npm run setup` must have run in each checkout. Linux only.
import { mkdirSync, rmSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { load, root } from '../load.mjs';
import { copyWithKernels, median, scratchIn } from './bench-programs.mjs';
import { measureRun, usageText } from './bench-usage.mjs';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    type: { type: 'string' },
    release: { type: 'boolean', default: false },
    recipe: { type: 'string' },
    threads: { type: 'string', default: '1' },
    program: { type: 'string', multiple: true, default: [root] },
    kernels: { type: 'string', multiple: true, default: [] },
    rounds: { type: 'string', default: '1' },
    chunks: { type: 'string' },
    keep: { type: 'string' },
  },
});
const type = options.type ?? (options.release ? undefined : 'Q4_K_M');

async function generateGemmaLayer() {
  const { writeLargeLayer } = await load('forward/large-layers.ts');
  const path = join(scratchIn(), 'model');
  await writeLargeLayer(path);
  return path;
}

/** @param {string} program */
function measure(program) {
  const folder = join(work, basename(program));
  // Otherwise the run would reuse the results of the last one.
  for (const name of ['out', 'data']) rmSync(join(folder, name), { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const args = [
    ...[options.release ? 'release' : 'quantize', source, '--best', '--name', 'model'],
    ...(type === undefined ? [] : ['--type', type]),
    ...(options.recipe === undefined ? [] : ['--recipe', options.recipe]),
    ...['--threads', options.threads],
    ...['--out', join(folder, 'out'), '--data', join(folder, 'data'), '--yes'],
    ...(options.chunks === undefined ? [] : ['--chunks', options.chunks]),
  ];
  return measureRun(program, args, folder);
}

const source = positionals[0] ?? (await generateGemmaLayer());
const work = options.keep ?? scratchIn();
const rounds = Number(options.rounds);
const builds = [
  ...options.program
    .map((path) => resolve(path))
    .map((program) => ({ name: basename(program), program })),
  ...options.kernels.map((addon) => ({ name: addon, program: copyWithKernels(addon) })),
].map((build) => ({ ...build, seconds: /** @type {number[]} */ ([]) }));
const [first] = builds;

for (let round = 0; round < rounds; round++) {
  for (const { name, program, seconds } of builds) {
    const usage = await measure(program);
    seconds.push(usage.cpu);
    const share = Math.round((100 * usage.cpu) / first.seconds[round]);
    console.log(`${name} (${share} % of the CPU time): ${usageText(usage)}`);
  }
}
if (rounds > 1) {
  for (const { name, seconds } of builds) {
    const share = (100 * median(seconds)) / median(first.seconds);
    console.log(`${name}: median ${median(seconds).toFixed(1)} CPU s (${share.toFixed(1)} %)`);
  }
}
