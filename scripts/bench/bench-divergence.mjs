// Bench divergence: the KL divergence of GGUFs as libllama runs them on a CPU, on human-written text.
// docs/quality.md has results. It keeps the result of each chunk, so the same command resumes.
// DIR takes 4 bytes for each scored token and word of the vocabulary.
//   node scripts/bench/bench-divergence.mjs BF16.gguf BASELINE.gguf FILE… --work DIR
//     --text KIND=FILE    one more kind of text (repeatable)
//     --set tuning        the text for choosing settings; `none` for only --text (default: report)
//     --quick             only the long chunk of the first kind, and two short ones of the others
//     --threads N
import { createHash } from 'node:crypto';
import {
  createReadStream,
  existsSync,
  mkdirSync,
  readFileSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { availableParallelism } from 'node:os';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { hasLlama } from './bench-programs.mjs';
import { textsOf } from './bench-texts.mjs';

// Neighbours are alike, so standard errors come from runs of tokens, as in `quantd score`.
const RUN_TOKENS = 32;
// No vocabulary has tokens this long on average.
const TOKEN_CHARACTERS_MAX = 12;
const CONTEXT_TOKENS = 2560;
// Of each kind of text. `start` is a fraction of the document.
const CHUNKS = [
  { length: CONTEXT_TOKENS, start: 4 / 8 },
  { length: 512, start: 3 / 8 },
  { length: 512, start: 2 / 8 },
  { length: 512, start: 1 / 8 },
];
// Earlier tokens have almost no context.
const FIRST_POSITION = 16;
const LATE_POSITION = 2048;

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: 'string' },
    text: { type: 'string', multiple: true, default: [] },
    set: { type: 'string', default: 'report' },
    quick: { type: 'boolean', default: false },
    threads: { type: 'string', default: String(availableParallelism()) },
  },
});
const [source, ...files] = positionals;
if (files.length === 0 || options.work === undefined) {
  console.error('usage: bench-divergence.mjs BF16.gguf BASELINE.gguf FILE… --work DIR');
  process.exit(2);
}
if (!hasLlama()) process.exit(3);
const { openModel } = await import('./bench-llama.mjs');
mkdirSync(options.work, { recursive: true });

/** The numbers that `make` returns, from the work folder if they are there. */
function kept(key, Numbers, make) {
  const path = join(options.work, createHash('sha256').update(key.join()).digest('hex'));
  if (!existsSync(path)) {
    writeFileSync(`${path}.part`, make());
    renameSync(`${path}.part`, path);
  }
  return new Numbers(new Uint8Array(readFileSync(path)).buffer);
}

/** Loads the model only when something is missing. */
async function lazyModel(file) {
  const hash = createHash('sha256');
  for await (const bytes of createReadStream(file, { highWaterMark: 2 ** 22 })) hash.update(bytes);
  let model;
  const open = () => {
    model ??= openModel(file, Number(options.threads), CONTEXT_TOKENS);
    return model;
  };
  return { digest: hash.digest('hex'), open, close: () => model?.close() };
}

function chunkOf(document, { length, start }, reference) {
  const offset = document.indexOf('\n', Math.floor(start * document.length)) + 1;
  const text = document.slice(offset, offset + length * TOKEN_CHARACTERS_MAX);
  const tokens = kept([reference.digest, text], Int32Array, () => reference.open().tokenize(text));
  if (tokens.length < length) throw new Error('a text is too short for a chunk');
  return tokens.slice(0, length);
}

/** Two numbers for each token: its KL divergence, and 1 if both models predict the same token. */
function compareTokens(wanted, found, tokenCount) {
  const width = wanted.length / tokenCount;
  const results = new Float64Array(2 * tokenCount);
  for (let token = 0; token < tokenCount; token++) {
    let [sum, wantedTop, foundTop] = [0, token * width, token * width];
    for (let at = token * width; at < (token + 1) * width; at++) {
      sum += Math.exp(wanted[at]) * (wanted[at] - found[at]);
      if (wanted[at] > wanted[wantedTop]) wantedTop = at;
      if (found[at] > found[foundTop]) foundTop = at;
    }
    results.set([sum, Number(wantedTop === foundTop)], 2 * token);
  }
  return results;
}

const mean = (numbers) => numbers.reduce((sum, number) => sum + number, 0) / numbers.length;

function standardError(numbers) {
  const runs = Array.from({ length: numbers.length / RUN_TOKENS }, (_, run) =>
    mean(numbers.slice(run * RUN_TOKENS, (run + 1) * RUN_TOKENS)),
  );
  const middle = mean(runs);
  return Math.sqrt(mean(runs.map((run) => (run - middle) ** 2)) / (runs.length - 1));
}

/** The change has the error of paired tokens. */
function cell(own, baseline) {
  if (own === baseline) return `${mean(own).toFixed(4)} ± ${standardError(own).toFixed(4)}`;
  const ratio = mean(own) / mean(baseline);
  const error = standardError(own.map((kld, at) => kld - ratio * baseline[at])) / mean(baseline);
  const change = `${ratio < 1 ? '−' : '+'}${Math.abs(100 * (ratio - 1)).toFixed(0)}`;
  return `${mean(own).toFixed(4)} (${change} ± ${(100 * error).toFixed(0)} %)`;
}

const given = options.text.map((text) => {
  const [, kind, file] = /^(?:([^=/]+)=)?(.*)$/.exec(text);
  return { kind: kind ?? basename(file), documents: [readFileSync(file, 'utf8')] };
});
const texts = [...given, ...(options.set === 'none' ? [] : textsOf(options.set, options.work))];
const reference = await lazyModel(source);
const chunks = texts.map(({ documents }, kind) => {
  const all = CHUNKS.map((chunk, at) =>
    chunkOf(documents[at % documents.length], chunk, reference),
  );
  if (!options.quick) return all;
  return kind === 0 ? all.slice(0, 1) : all.slice(1, 3);
});
const predict = (model, tokens) => model.open().predict(tokens, FIRST_POSITION);

const scoredTokens = chunks.flat().reduce((sum, { length }) => sum + length - FIRST_POSITION, 0);
const totals = ['all', `from ${LATE_POSITION}`, 'same top token'];
const headings = ['file', 'MB', ...texts.map(({ kind }) => kind), ...totals];
console.log(`${scoredTokens} tokens\n`);
console.log(`| ${headings.join(' | ')} |`);
console.log(`|${'---|'.repeat(headings.length)}`);
let baseline;
for (const file of files) {
  const model = await lazyModel(file);
  const score = (tokens) => {
    const key = [reference.digest, FIRST_POSITION, tokens];
    return kept(['comparison', model.digest, ...key], Float64Array, () => {
      const wanted = kept(key, Float32Array, () => predict(reference, tokens));
      return compareTokens(wanted, predict(model, tokens), tokens.length - FIRST_POSITION);
    });
  };
  const results = chunks.map((ofKind) => ofKind.map((tokens) => [...score(tokens)]));
  model.close();
  const kinds = results.map((ofKind) =>
    ofKind.map((pairs) => pairs.filter((_, at) => at % 2 === 0)),
  );
  const sameTop = mean(results.flat(2).filter((_, at) => at % 2 === 1));
  const late = kinds.flat().flatMap((chunk) => chunk.slice(LATE_POSITION - FIRST_POSITION));
  const columns = [...kinds.map((ofKind) => ofKind.flat()), kinds.flat(2), late];
  baseline ??= columns;
  const cells = columns.map((own, at) => cell(own, baseline[at]));
  cells.push(`${(100 * sameTop).toFixed(1)} %`);
  const megabytes = Math.round(statSync(file).size / 1e6);
  console.log(`| ${basename(file, '.gguf')} | ${megabytes} | ${cells.join(' | ')} |`);
}
reference.close();
