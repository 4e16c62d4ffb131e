// Bench search: the search for a mix beside the importance matrix, for Gemma 4 26B's shapes, computed from two layers.
//   node scripts/bench/bench-search.mjs           three minutes
//     --smoke                               small layers, to see that the bench still runs
import { cpus } from 'node:os';
import { join } from 'node:path';
import { load } from '../load.mjs';
import { setup } from '../setup.mjs';
import { eventsOf, runQuantd, scratchIn } from './bench-programs.mjs';

const [LAYERS, CHUNKS, DEFAULT_CHUNKS] = [30, 16, 70];
// Multiplications of a token: the two layers have next to no head, which only the search computes.
const HEAD_SHARE = (2816 * 262_144) / (25 * 100e6 + 5 * 115e6);
await setup({ dev: true });
const { writeLargeLayers } = await load('forward/large-layers.ts');
const folder = scratchIn();
const [model, matrix, data] = ['model', 'matrix.gguf', 'data'].map((name) => join(folder, name));
await writeLargeLayers(model, process.argv.includes('--smoke'));
const run = (...args) => runQuantd([...args, '--solo'], data);
const quantize = (...args) =>
  run('quantize', model, '--imatrix', matrix, '--name', 'bench', ...args);
const measured = await run(
  'imatrix',
  model,
  '--chunks',
  `${CHUNKS}`,
  '--tied-output',
  '--out',
  matrix,
);
const searched = await quantize('--size', 'Q4_K_M', '--out', join(folder, 'searched'));
const { recipe, probes, finalists } = eventsOf(searched).find(({ type }) => type === 'mix');
const made = await quantize('--recipe', recipe, '--out', join(folder, 'made'));
const search = searched.cpu - made.cpu;
const minutes = (seconds) => ((seconds * LAYERS) / 2 / 60).toFixed(0);
console.log(`\n${cpus()[0].model}, ${probes.length} probes, ${finalists.length} finalists`);
console.log(
  `measured for two layers: matrix of ${CHUNKS} chunks ${measured.cpu.toFixed(0)}, search ${search.toFixed(0)} CPU seconds`,
);
console.log(
  `computed for ${LAYERS} layers and the head: matrix of ${DEFAULT_CHUNKS} chunks ${minutes((measured.cpu * DEFAULT_CHUNKS) / CHUNKS)}, search ${minutes(search * (1 + HEAD_SHARE))} CPU minutes`,
);
