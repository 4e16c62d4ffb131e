// Bench score: the time to score one file of Gemma 4 26B's shapes, computed from one layer and a part of the head.
//   node scripts/bench/bench-score.mjs            two minutes
//     --smoke                               small layers, to see that the bench still runs
import { cpus } from 'node:os';
import { join } from 'node:path';
import { load, root } from '../load.mjs';
import { setup } from '../setup.mjs';
import { runQuantd, scratchIn } from './bench-programs.mjs';

const [LAYERS, VOCABULARY, CHUNKS] = [30, 262_144, 16];
const isSmoke = process.argv.includes('--smoke');
await setup({ dev: true });
const { writeLargeLayers, timePass } = await load('score/timed-pass.ts');
const folder = scratchIn();
const [checkpoint, gguf, data] = ['model', 'bench-Q4_K_M.gguf', 'data'].map((name) =>
  join(folder, name),
);
await writeLargeLayers(checkpoint, isSmoke);
await runQuantd(
  ['quantize', checkpoint, '--type', 'Q4_K_M', '--name', 'bench', '--out', folder, '--solo'],
  data,
);
const addon = join(root, 'build/kernels/quantd.node');
const { layer, head, vocabulary } = await timePass(gguf, addon, CHUNKS, isSmoke ? 64 : 512);
const minutes = (LAYERS * layer + (head * VOCABULARY) / vocabulary) / 60;
console.log(`\n${cpus()[0].model}, Q4_K_M, ${CHUNKS} chunks`);
console.log(
  `measured: one layer ${layer.toFixed(1)}, ${vocabulary} rows of the head ${head.toFixed(2)} CPU seconds`,
);
console.log(
  `computed for ${LAYERS} layers and ${VOCABULARY} rows: ${minutes.toFixed(1)} CPU minutes to score a file`,
);
