// Bench release: the CPU time of a full release of Gemma 4 26B, computed from a thirtieth of the model: one layer with
// full attention, and that share of the vocabulary. QUANTD_ISA=avx2 holds it to that instruction set.
//   node scripts/bench/bench-release.mjs     ten minutes on one core, and 10 GB of disk
//     --smoke                                a small layer, to see that the bench still runs
import { cpus } from 'node:os';
import { join } from 'node:path';
import { load } from '../load.mjs';
import { setup } from '../setup.mjs';
import { eventsOf, runQuantd, scratchIn } from './bench-programs.mjs';

const [LAYERS, VOCABULARY] = [30, 8704];
const TYPES = ['Q3_K_M', 'IQ4_XS', 'Q4_K_M', 'Q5_K_M', 'Q6_K'];
const isSmoke = process.argv.includes('--smoke');
await setup({ dev: true });
const { writeLargeLayers } = await load('forward/large-layers.ts');
const folder = scratchIn();
const [model, out, data] = ['model', 'out', 'data'].map((name) => join(folder, name));
await writeLargeLayers(model, isSmoke, { layers: 'F', vocabulary: VOCABULARY });
const outputs = ['--type', TYPES.join(), '--size', 'Q4_K_M', '--refine', '--out', out];
const text = ['--calibration', 'default', '--chunks', isSmoke ? '2' : '70'];
const ran = await runQuantd(
  ['release', model, ...outputs, ...text, '--yes', '--solo', '--threads', '1'],
  data,
);

// With one thread, each stage's share of the time is its share of the CPU time.
const events = eventsOf(ran);
const minutes = { all: (LAYERS * ran.cpu) / 60 };
for (const { stage, seconds } of events.at(-1).stages) {
  minutes[stage] = (minutes[stage] ?? 0) + (minutes.all * seconds) / ran.seconds;
}
const files = events.filter(({ type }) => type === 'output');
console.log(`\n${cpus()[0].model}: ${ran.cpu.toFixed(0)} CPU seconds for ${files.length} files`);
console.table(files, ['file', 'sha256']);
console.log(`CPU minutes, computed for ${LAYERS} layers`);
console.table(Object.fromEntries(Object.entries(minutes).map(([key, n]) => [key, Math.round(n)])));
