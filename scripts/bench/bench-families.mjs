// Bench families: CPU time of a token in layers of the published shapes, family beside family, in turns.
//   node scripts/bench/bench-families.mjs [TURNS]       some minutes, and 8 GB of disk
import { cpus } from 'node:os';
import { join } from 'node:path';
import { load, root } from '../load.mjs';
import { setup } from '../setup.mjs';
import { median, scratchIn, timed } from './bench-programs.mjs';

const [chunks, positions, turns] = [8, 512, Number(process.argv[2] ?? 3)];
await setup({ dev: true });
const large = await load('forward/large-layers.ts');
const { writeEnlarged } = await load('forward/family-layers.ts');
const { numbersOf } = await load('reference/small-layer.ts');
const folder = scratchIn();
await large.writeLargeLayers(join(folder, 'gemma4'), false);
for (const name of ['qwen35-moe', 'gpt-oss']) await writeEnlarged(name, folder);

const addonPath = join(root, 'build/kernels/quantd.node');
const kernels = large.loadForward({ addonPath, threads: 1, planRegisters: large.planRegisters });
const layers = [];
for (const name of ['gemma4', 'qwen35-moe', 'gpt-oss']) {
  const { forward, angles, placed } = await large.openLayers(join(folder, name), positions);
  const hidden = numbersOf(1, chunks * positions * forward.hiddenWidth);
  for (const [n, layer] of forward.layers.entries()) {
    const prepared = await kernels.prepareLayer(layer, layer.weights.map(placed), angles);
    layers.push({ name: `${name}, layer ${n}`, layer, prepared, hidden, seconds: [] });
  }
}
const sizes = layers.map(({ prepared }) => prepared.scratchBytes(chunks, positions));
const scratch = new Uint8Array(Math.max(...sizes)).fill(1);
for (let turn = 0; turn < turns; turn++) {
  for (const { name, layer, prepared, hidden, seconds } of layers) {
    const state = new Map([['hidden', hidden.slice()]]);
    const sums = new Uint8Array(large.sumsBytes(layer.statistics));
    const { cpu } = await timed(async () => {
      const { bad } = await prepared.run({ chunks, positions, state, scratch, sums });
      if (bad.length > 0) throw new Error(`${name}: chunks ${bad} are not finite`);
    });
    seconds.push(cpu);
  }
}
kernels.close();
console.log(`\n${cpus()[0].model}, ${kernels.isa}`);
for (const { name, layer, seconds } of layers) {
  const ms = ((1000 * median(seconds)) / (chunks * positions)).toFixed(2);
  const ratio = (median(seconds) / median(layers[0].seconds)).toFixed(2);
  const millions = Math.round(layer.multiplications / 1e6);
  console.log(`${name}: ${millions} M multiplications, ${ms} ms a token, ${ratio} ×`);
}
