// Bench types: the CPU time that llama.cpp takes for a weight of each type when it generates on one thread.
// daemon/core/mix/speed.ts has the results.
//   node scripts/bench/bench-types.mjs [BACKEND…]      default: haswell (AVX2) and zen4 (AVX-512)
import { join } from 'node:path';
import { load } from '../load.mjs';
import { hasLlama, scratchIn, withLlama } from './bench-programs.mjs';

const TOKENS = 40;
if (!hasLlama()) process.exit(3);
const { PICOSECONDS, WEIGHTS, writeModelOf } = await load('mix/timed-types.ts');
const backends = process.argv.length > 2 ? process.argv.slice(2) : ['haswell', 'zen4'];
const gguf = join(scratchIn(), 'model.gguf');
const chunks = Array.from({ length: TOKENS }, (_, token) => [token]);

console.log(`picoseconds a weight\n\n| type | ${backends.join(' | ')} |`);
console.log(`|${'---|'.repeat(backends.length + 1)}`);
for (const type of Object.keys(PICOSECONDS)) {
  await writeModelOf(type, gguf);
  const cells = [];
  for (const cpu of backends) {
    const { cpuSeconds } = await withLlama(
      'forward/llama-forward-child.mjs',
      '/dev/null',
      (child, answer) => {
        child.send({ gguf, chunks, want: {}, threads: 1, cpu });
        return answer();
      },
    );
    // Other work can only slow a token down.
    cells.push(((1e12 * Math.min(...cpuSeconds)) / WEIGHTS).toFixed(1));
  }
  console.log(`| ${type} | ${cells.join(' | ')} |`);
}
