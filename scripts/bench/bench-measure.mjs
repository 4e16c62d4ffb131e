// Bench measure: two layers of real size as a measurement runs them, beside llama.cpp decoding the
// same chunks, in turns.
//   node scripts/bench/bench-measure.mjs            some minutes; QUANTD_ISA=avx2 holds both to AVX2
//     --chunks=8 --turns=3 --threads=2        other numbers
//     --smoke                                 small layers, to see that the bench still runs
import { cpus, loadavg } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { load, root } from '../load.mjs';
import { setup } from '../setup.mjs';
import { hasLlama, median, runQuantd, scratchIn, timed, withLlama } from './bench-programs.mjs';

const { values } = parseArgs({
  options: {
    chunks: { type: 'string', default: '8' },
    turns: { type: 'string', default: '3' },
    threads: { type: 'string', default: '2' },
    smoke: { type: 'boolean', default: false },
  },
});
const [count, turns, threads] = [values.chunks, values.turns, values.threads].map(Number);
const isa = process.env.QUANTD_ISA;
await setup({ dev: true });
const large = await load('forward/large-layers.ts');
const folder = scratchIn();
const [checkpoint, gguf, data] = ['model', 'model.gguf', 'data'].map((name) => join(folder, name));
await large.writeLargeLayers(checkpoint, values.smoke);
const args = ['--type', 'BF16', '--out', gguf, '--name', 'bench', '--solo'];
await runQuantd(['convert', checkpoint, ...args], data);
const positions = values.smoke ? 64 : 512;
const chunks = large.drawChunks(values.smoke ? 320 : 2048, { count, tokens: positions });

const addonPath = join(root, 'build/kernels/quantd.node');
const kernels = large.loadForward({ addonPath, threads, isa, planRegisters: large.planRegisters });
const { forward, angles, placed } = await large.openLayers(checkpoint, positions);
const layers = await Promise.all(
  forward.layers.map((layer) => kernels.prepareLayer(layer, layer.weights.map(placed), angles)),
);
const tokens = Int32Array.from(chunks.flatMap((chunk) => [...chunk]));
const state = new Map([['hidden', new Float32Array(tokens.length * forward.hiddenWidth)]]);
const scratchBytes = Math.max(...layers.map((layer) => layer.scratchBytes(count, positions)));
// Touched before: a measurement uses the same memory for all of its micro-batches.
const scratch = new Uint8Array(scratchBytes).fill(1);
const sums = forward.layers.map(({ statistics }) => new Uint8Array(large.sumsBytes(statistics)));

async function ubatch() {
  const [{ table, factor }] = forward.embedding.lookups;
  await kernels.embed(placed(table), tokens, factor, state.get('hidden'));
  for (const [n, layer] of layers.entries()) {
    const { bad } = await layer.run({ chunks: count, positions, state, scratch, sums: sums[n] });
    if (bad.length > 0) throw new Error(`layer ${n}: chunks ${bad} are not finite`);
  }
}

/** The time of each decode; the first reads the weights into memory and is left out. */
async function decode(child, answer) {
  const cpu = isa === 'avx2' ? 'haswell' : undefined;
  child.send({ gguf, chunks: [chunks[0], ...chunks.slice(0, 2)], want: {}, cpu, threads });
  const { seconds, cpuSeconds } = await answer();
  return seconds.map((wall, n) => ({ seconds: wall, cpu: cpuSeconds[n] })).slice(1);
}

const [ours, theirs] = [[], []];
for (let turn = 0; turn < turns; turn++) {
  const { seconds, cpu } = await timed(ubatch);
  ours.push({ seconds: seconds / count, cpu: cpu / count });
  if (!hasLlama()) continue;
  theirs.push(...(await withLlama('forward/llama-forward-child.mjs', '/dev/null', decode)));
}
for (const open of [...layers, kernels]) open.close();
console.log(`\n${cpus()[0].model}, ${threads} threads, load ${loadavg()[0].toFixed(1)}`);
for (const kind of ['seconds', 'cpu']) {
  const [own, other] = [ours, theirs].map((all) => median(all.map((one) => one[kind])));
  const beside = `llama.cpp ${other.toFixed(3)}, ${(other / own).toFixed(2)} ×`;
  console.log(`${kind} a chunk: quantd ${own.toFixed(3)}, ${beside}`);
}
