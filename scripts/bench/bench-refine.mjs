// Bench refine: the time that --refine takes for one layer of Gemma 4 26B's shapes, on one core.
//   node scripts/bench/bench-refine.mjs           three minutes, and 4 GB of disk
//     --smoke                               small layers, to see that the bench still runs
import { cpus } from 'node:os';
import { join } from 'node:path';
import { load, root } from '../load.mjs';
import { setup } from '../setup.mjs';
import { scratchIn } from './bench-programs.mjs';

const LAYERS = 30;
const types = ['Q4_K', 'Q5_0'];
await setup({ dev: true });
const { writeLargeLayers, timeLayer } = await load('refine/timed-layer.ts');
const checkpoint = join(scratchIn(), 'model');
await writeLargeLayers(checkpoint, process.argv.includes('--smoke'));
const addon = join(root, 'build/kernels/quantd.node');
const { tokens, matrix, moments, plain, refined } = await timeLayer(checkpoint, addon, types);
console.log(`\n${cpus()[0].model}, one layer, ${types.join(' and ')}, CPU seconds`);
console.log(`measuring ${tokens} tokens: ${matrix.toFixed(1)}, with moments ${moments.toFixed(1)}`);
console.log(`quantizing: ${plain.toFixed(1)}, refined ${refined.toFixed(1)}`);
console.log(`computed for ${LAYERS} layers: ${((LAYERS * refined) / 60).toFixed(0)} CPU minutes`);
