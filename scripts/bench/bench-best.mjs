// @ts-check
// Bench best: CPU time, peak memory and peak disk of `quantize --best` on one thread, in each checkout in turn.
//   node scripts/bench/bench-best.mjs [SOURCE] [--type Q4_K_M] [--program CHECKOUT]… [--keep DIR]
// SOURCE is a directory; by default a generated thirtieth of Gemma 4 26B: one layer, and that share of the vocabulary.
// `npm run setup` must have run in each checkout. Linux only.
import { mkdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { load, root } from '../load.mjs';
import { scratchIn } from './bench-programs.mjs';
import { measureRun, usageText } from './bench-usage.mjs';

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    type: { type: 'string', default: 'Q4_K_M' },
    program: { type: 'string', multiple: true, default: [root] },
    keep: { type: 'string' },
  },
});

async function generateGemmaLayer() {
  const { writeLargeLayers } = await load('forward/large-layers.ts');
  const path = join(scratchIn(), 'model');
  await writeLargeLayers(path, false, { layers: 'F', vocabulary: 8704 });
  return path;
}

const source = positionals[0] ?? (await generateGemmaLayer());
const work = options.keep ?? scratchIn();
let firstCpu;
for (const program of options.program) {
  const folder = join(work, basename(program));
  mkdirSync(folder, { recursive: true });
  const args = [
    ...['quantize', source, '--type', options.type, '--best', '--threads', '1', '--name', 'model'],
    ...['--out', join(folder, 'out'), '--data', join(folder, 'data'), '--yes'],
  ];
  const usage = await measureRun(program, args, folder);
  firstCpu ??= usage.cpu;
  const share = Math.round((100 * usage.cpu) / firstCpu);
  console.log(`${basename(program)} (${share} %): ${usageText(usage)}`);
}
