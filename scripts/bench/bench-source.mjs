// Bench source: a published model, or a large BF16 GGUF with numbers of the spread of real weights
// and an importance matrix for it.
//
//   bytes ──▶ sparse checkpoint ──▶ filled ──▶ `quantd convert` ──▶ GGUF, imatrix file, its weights
//
// Its shapes are those of the published MoE (cluster-tests/support/checkpoints/generate.ts),
// so that both kinds of rows are in it: whole super-blocks, and 704 columns that are not.

import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { load, root } from '../load.mjs';
import { runQuantd } from './bench-programs.mjs';

export const SMOL = 'HuggingFaceTB/SmolLM2-1.7B-Instruct';
// An odd number: the rows of a tensor, which are of even length, do not repeat in step with it.
const DRAWN_WEIGHTS = 8_388_593;
// The spread of the matrices of published models is 0.01 to 0.05.
const WEIGHT_SCALE = 0.05;
const SEED = 1;

/**
 * Returns the folder in build/models/ of a model in one file, or undefined if the hub cannot be reached.
 * @param {string} repository
 */
export async function downloadModel(repository) {
  const { HUB, isWithoutRealModel } = await load('support/real-model.ts');
  const path = join(root, 'build/models', repository);
  const files = ['config.json', 'tokenizer.json', 'tokenizer_config.json', 'model.safetensors'];
  const missing = files.filter((file) => !existsSync(join(path, file)));
  if (missing.length > 0 && (await isWithoutRealModel(repository))) return undefined;
  mkdirSync(path, { recursive: true });
  for (const file of missing) {
    const response = await fetch(`${HUB}/${repository}/resolve/main/${file}`);
    if (!response.ok) throw new Error(`${response.url} answers with status ${response.status}`);
    await writeFile(join(path, 'download'), response.body);
    renameSync(join(path, 'download'), join(path, file));
  }
  return path;
}

/** Weights as bf16: sums of four even draws, which is close to a normal distribution. */
function drawWeights(count) {
  const bytes = Buffer.alloc(count * 2);
  let state = SEED;
  const next = () => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return state / 2 ** 32;
  };
  const single = new Float32Array(1);
  const bits = new Uint32Array(single.buffer);
  for (let i = 0; i < count; i++) {
    single[0] = (next() + next() + next() + next() - 2) * WEIGHT_SCALE;
    bytes.writeUInt16LE(bits[0] >>> 16, i * 2);
  }
  return bytes;
}

/** Fills a sparse safetensors file after its header. */
function fillTensors(path, weights) {
  const file = openSync(path, 'r+');
  const head = Buffer.alloc(8);
  readSync(file, head, 0, 8, 0);
  const { size } = statSync(path);
  for (let at = 8 + Number(head.readBigUInt64LE()); at < size; at += weights.length) {
    writeSync(file, weights, 0, Math.min(weights.length, size - at), at);
  }
  closeSync(file);
}

/** A checkpoint of about `bytes` bytes in the directory `path`. */
export async function makeCheckpoint(path, bytes) {
  const { writeSparseCheckpoint } = await load('support/checkpoints/generate.ts');
  await writeSparseCheckpoint(path, bytes);
  const shards = readdirSync(path).filter((file) => file.endsWith('.safetensors'));
  const weights = drawWeights(DRAWN_WEIGHTS);
  for (const file of shards) fillTensors(join(path, file), weights);
  const sourceBytes = shards.reduce((sum, file) => sum + statSync(join(path, file)).size, 0);
  return { path, sourceBytes };
}

/** The same as one GGUF: `{path, bytes, imatrix: {path, weights, chunks, datasets}}`. */
export async function makeGguf(directory, bytes) {
  const checkpoint = join(directory, 'checkpoint');
  await makeCheckpoint(checkpoint, bytes);
  const path = join(directory, 'source.gguf');
  const data = join(directory, 'data-convert');
  await runQuantd(
    ['convert', checkpoint, '--type', 'BF16', '--out', path, '--name', 'bench', '--solo'],
    data,
  );
  for (const used of [checkpoint, data]) rmSync(used, { recursive: true });
  return { path, bytes: statSync(path).size, imatrix: await makeImatrix(directory, path) };
}

/** Importance of every matrix but the embeddings, whose inputs are token numbers. */
async function makeImatrix(directory, gguf) {
  const { seededRandom } = await load('support/checkpoints/random.ts');
  const { drawEntry, imatrixGguf, meansOf } = await load('imatrix/write-imatrix.ts');
  const data = join(directory, 'data-inspect');
  const { stdout } = await runQuantd(['inspect', gguf], data);
  rmSync(data, { recursive: true });
  const random = seededRandom(SEED);
  const entries = JSON.parse(stdout)
    .tensors.filter(({ name, shape }) => shape.length > 1 && name.startsWith('blk.'))
    .map((tensor) => drawEntry(tensor, random, 'positive'));
  const path = join(directory, 'imatrix.gguf');
  const about = { datasets: ['calibration.txt'], chunks: 125 };
  writeFileSync(path, imatrixGguf({ entries, ...about }));
  const weights = entries.map(({ name, sums, counts }) => ({
    name,
    weights: meansOf(sums, counts),
  }));
  return { path, weights, ...about };
}
