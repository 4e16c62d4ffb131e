// @ts-check
// Bench peers: `score`, `imatrix` and `--best` of a Q3_K_M, beside the work that llama.cpp's tools do for the same jobs.
// docs/internals/benchmarks.md has the method.
//   node scripts/bench/bench-peers.mjs [SOURCE]     a directory, or a model in one file on the hub; default: SmolLM2-1.7B
//     --threads N      of both programs (default: 2)
//     --avx2           limits both to AVX2, as QUANTD_ISA=avx2 does
//     --sample N       libllama decodes this many chunks of each job, and its time is scaled up (default: 2)
//     --chunks N       calibrates and scores on fewer chunks, for short runs
//     --smoke          a small model and two chunks, to see that the bench still runs
import { cpSync, existsSync, mkdirSync, rmSync } from 'node:fs';
import { cpus, loadavg, setPriority } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { load } from '../load.mjs';
import { setup } from '../setup.mjs';
import {
  eventsOf,
  hasLlama,
  letSourceSettle,
  NICENESS,
  quantizeInLlama,
  runQuantd,
  scratchIn,
  timed,
} from './bench-programs.mjs';
import { downloadModel, SMOL } from './bench-source.mjs';

const TYPE = { name: 'Q3_K_M', ftype: 12 };
const CHUNK_TOKENS = 512;
// These are the defaults of `--best` and `score`.
const CHUNKS = { calibration: 24, score: 16 };
// These tokens map the weights into memory, and reach nearly all experts.
const WARM_UP_TOKENS = 32;

/** @typedef {{ seconds: number, cpu: number }} Time */
/** @typedef {readonly (readonly number[])[]} Chunks */

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    threads: { type: 'string', default: '2' },
    avx2: { type: 'boolean', default: false },
    sample: { type: 'string', default: '2' },
    chunks: { type: 'string' },
    smoke: { type: 'boolean', default: false },
  },
});
const threads = Number(options.threads);
const sample = Number(options.sample);
const chunksMax = options.smoke ? 2 : Number(options.chunks ?? Number.POSITIVE_INFINITY);
const calibrationCount = Math.min(CHUNKS.calibration, chunksMax);
const scoreCount = Math.min(CHUNKS.score, chunksMax);

if (!hasLlama()) process.exit();
if (options.avx2) process.env['QUANTD_ISA'] = 'avx2';
await setup({ dev: true });
// libllama runs in this process, and its threads inherit the priority.
setPriority(NICENESS);
const { cpuBackend, openModel } = await import('./bench-llama.mjs');
/** @type {typeof import('../../cluster-tests/score/peer-inputs.ts')} */
const { readChunks, readImportance, REAL_MODEL } = await load('score/peer-inputs.ts');

const [given = options.smoke ? REAL_MODEL : SMOL] = positionals;
const source = existsSync(given) ? resolve(given) : await downloadModel(given);
if (source === undefined) process.exit();
const work = scratchIn();
const bf16 = join(work, 'BF16.gguf');
const imatrix = join(work, 'imatrix.gguf');
const plain = join(work, 'plain.gguf');
const firstData = join(work, 'first-data');

/** Runs quantd with a data directory that knows only the source's digest. @param {string[]} args */
async function timeQuantd(...args) {
  const data = join(work, 'data');
  mkdirSync(data, { mode: 0o700 });
  cpSync(join(firstData, 'source-digests.json'), join(data, 'source-digests.json'));
  const ran = await runQuantd([...args, '--solo', '--threads', `${threads}`], data);
  rmSync(data, { recursive: true });
  return report(`quantd ${args[0]}`, ran);
}

/**
 * The time that libllama would take for all chunks, from a sample of them.
 * @param {string} job
 * @param {string} file
 * @param {Chunks} chunks
 * @param {number} firstLogits the position of the first token whose logits the tool needs
 */
async function timeDecoding(job, file, chunks, firstLogits) {
  const context = { tokens: CHUNK_TOKENS, sequences: 1 };
  const model = openModel(file, threads, { ...context, kvCache: 'per-sequence' });
  /** @param {readonly number[]} tokens @param {number} first */
  const decode = (tokens, first) => {
    model.clearCache();
    model.decode(
      tokens.map((token, position) => ({
        token,
        position,
        sequences: [0],
        needsLogits: position >= first,
      })),
    );
  };
  const sampled = chunks.slice(0, sample);
  decode(sampled.flat().slice(0, WARM_UP_TOKENS), WARM_UP_TOKENS - 1);
  const { seconds, cpu } = await timed(() => {
    for (const tokens of sampled) decode(tokens, firstLogits);
  });
  model.close();
  const scale = chunks.length / sampled.length;
  const title = `llama_decode ${job}, ${sampled.length} of ${chunks.length} chunks, scaled up`;
  return report(title, { seconds: seconds * scale, cpu: cpu * scale });
}

/** @template {Time} T @param {string} title @param {T} time */
function report(title, time) {
  const figures = `${time.seconds.toFixed(1)} s, ${time.cpu.toFixed(1)} CPU s`;
  console.log(`${title}: ${figures}, load ${loadavg()[0]?.toFixed(1)}`);
  return time;
}

/** @param {string} job @param {Time[]} theirSteps @param {Time} ours */
function printRow(job, theirSteps, ours) {
  const cells = /** @type {const} */ (['seconds', 'cpu']).flatMap((kind) => {
    const theirs = theirSteps.reduce((sum, step) => sum + step[kind], 0);
    return [theirs.toFixed(1), ours[kind].toFixed(1), `${(theirs / ours[kind]).toFixed(2)} ×`];
  });
  console.log(`| ${job} | ${cells.join(' | ')} |`);
}

await letSourceSettle();
// Converting also hashes the source, and leaves both files in the page cache.
const converted = await runQuantd(
  ['convert', source, '--type', 'BF16', '--name', 'model', '--out', bf16, '--solo'],
  firstData,
);
const isa = eventsOf(converted).find((event) => event.type === 'plan')?.isa;
console.log(`\n${given} at ${TYPE.name}, ${threads} threads of ${cpus()[0]?.model}`);
console.log(`quantd uses ${isa}, and libllama its backend ${cpuBackend}\n`);

const calibrationChunks = await readChunks(bf16, 'quantd-default-2', calibrationCount);
const calibration = ['--chunks', `${calibrationCount}`];
const ourImatrix = await timeQuantd('imatrix', source, ...calibration, '--out', imatrix);
const theirImatrix = await timeDecoding(
  'for an imatrix',
  bf16,
  calibrationChunks,
  CHUNK_TOKENS - 1,
);

const ourBest = await timeQuantd(
  ...['quantize', source, '--type', TYPE.name, '--best', '--no-score', '--yes'],
  ...['--name', 'model', '--out', join(work, 'best')],
  ...(calibrationCount < CHUNKS.calibration ? calibration : []),
);
const request = {
  input: bf16,
  output: plain,
  ftype: TYPE.ftype,
  options: { importance: await readImportance(imatrix) },
};
const theirPlain = report('llama_model_quantize', await quantizeInLlama(request, threads));

const scoreChunks = await readChunks(bf16, 'human', scoreCount);
const ourScore = await timeQuantd(
  'score',
  source,
  plain,
  '--human-text',
  '--chunks',
  `${scoreCount}`,
);
const theirScore = [
  await timeDecoding('of the BF16 for a score', bf16, scoreChunks, CHUNK_TOKENS / 2),
  await timeDecoding(`of the ${TYPE.name} for a score`, plain, scoreChunks, CHUNK_TOKENS / 2),
];

console.log(
  '\n| job | llama.cpp, s | quantd, s | ratio | llama.cpp, CPU s | quantd, CPU s | ratio |',
);
console.log('|---|---|---|---|---|---|---|');
printRow(`\`score\` of one file, ${scoreChunks.length} chunks`, theirScore, ourScore);
printRow(`\`imatrix\`, ${calibrationChunks.length} chunks`, [theirImatrix], ourImatrix);
printRow(
  '`--best --no-score`, against an imatrix and a plain type',
  [theirImatrix, theirPlain],
  ourBest,
);
console.log(
  `\nllama_decode was timed on a sample of each job's chunks (--sample ${sample}), and scaled up.`,
);
