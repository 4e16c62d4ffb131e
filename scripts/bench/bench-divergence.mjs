// Bench divergence: the KL divergence of GGUFs as libllama runs them on a CPU, on human-written text.
// docs/benchmarks.md has results. It keeps the result of each chunk, so the same command resumes.
// DIR takes 4 bytes for each scored token and word of the vocabulary.
//   node scripts/bench/bench-divergence.mjs BF16.gguf BASELINE.gguf FILE… --work DIR
//     --text KIND=FILE    one more kind of text (repeatable)
//     --questions FILE    one more kind: the first file's own answers to the lines of FILE, saved in DIR/answers.txt
//     --prefix TEXT       starts each of those answers; `<think>` and a newline make a model think
//     --set tuning        the text for choosing settings; `none` for only those above (default: report)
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
import { load } from '../load.mjs';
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
const ANSWER_TOKENS_MAX = 384;
const PARALLEL_ANSWERS = 16;
// Some templates put today's date into their default system prompt.
const SYSTEM_MESSAGE = { role: 'system', content: 'You are a helpful assistant.' };

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    work: { type: 'string' },
    text: { type: 'string', multiple: true, default: [] },
    questions: { type: 'string' },
    prefix: { type: 'string', default: '' },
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
const { createGenerationContext, generateAnswers } = await load('tasks/generate.ts');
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
    model ??= openModel(file, Number(options.threads), {
      tokens: CONTEXT_TOKENS,
      sequences: 1,
      kvCache: 'per-sequence',
    });
    return model;
  };
  return { digest: hash.digest('hex'), open, close: () => model?.close() };
}

/** A chunk is scored from its `first` position on. */
function chunkOf(document, { length, start }, reference) {
  const offset = document.indexOf('\n', Math.floor(start * document.length)) + 1;
  const text = document.slice(offset, offset + length * TOKEN_CHARACTERS_MAX);
  const tokens = kept([reference.digest, text], Int32Array, () => reference.open().tokenize(text));
  if (tokens.length < length) throw new Error('a text is too short for a chunk');
  return { tokens: tokens.slice(0, length), first: FIRST_POSITION };
}

/** A chunk for each question, of which only the reference's answer is scored. */
function answerQuestions(file, reference) {
  const questions = readFileSync(file, 'utf8').split(/\r?\n/).filter(Boolean);
  const key = [reference.digest, ANSWER_TOKENS_MAX, options.prefix, questions];
  const json = kept(key, Uint8Array, () => {
    const context = createGenerationContext(PARALLEL_ANSWERS);
    const model = openModel(source, Number(options.threads), context);
    const requests = questions.map((content) => ({
      messages: [SYSTEM_MESSAGE, { role: 'user', content }],
      answerPrefix: options.prefix,
    }));
    const isAtLimit = (tokens) => tokens.length === ANSWER_TOKENS_MAX;
    const chunks = [...generateAnswers(model, requests, isAtLimit)].map(({ prompt, tokens }) => ({
      tokens: [...prompt, ...tokens.slice(0, -1)],
      first: prompt.length - 1,
    }));
    const texts = chunks.map(({ tokens }) => model.detokenize(tokens));
    writeFileSync(join(options.work, 'answers.txt'), texts.join('\n\n'));
    model.close();
    return JSON.stringify(chunks);
  });
  return JSON.parse(new TextDecoder().decode(json));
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
  if (own.length === 0) return '';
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
const kinds = texts.map(({ kind, documents }, index) => {
  const all = CHUNKS.map((chunk, at) =>
    chunkOf(documents[at % documents.length], chunk, reference),
  );
  const quick = index === 0 ? all.slice(0, 1) : all.slice(1, 3);
  return { kind, chunks: options.quick ? quick : all };
});
if (options.questions !== undefined)
  kinds.push({ kind: 'own answers', chunks: answerQuestions(options.questions, reference) });

const scoredTokens = kinds
  .flatMap(({ chunks }) => chunks)
  .reduce((sum, { tokens, first }) => sum + tokens.length - first, 0);
const totals = ['all', `from ${LATE_POSITION}`, 'same top token'];
const headings = ['file', 'MB', ...kinds.map(({ kind }) => kind), ...totals];
console.log(`${scoredTokens} tokens\n`);
console.log(`| ${headings.join(' | ')} |`);
console.log(`|${'---|'.repeat(headings.length)}`);
let baseline;
for (const file of files) {
  const model = await lazyModel(file);
  const score = ({ tokens, first }) => {
    const key = [reference.digest, first, tokens];
    const pairs = kept(['comparison', model.digest, ...key], Float64Array, () => {
      const wanted = kept(key, Float32Array, () => reference.open().predict(tokens, first));
      return compareTokens(wanted, model.open().predict(tokens, first), tokens.length - first);
    });
    return Array.from({ length: tokens.length - first }, (_, at) => ({
      position: first + at,
      kld: pairs[2 * at],
      isSameTop: pairs[2 * at + 1],
    }));
  };
  const results = kinds.map(({ chunks }) => chunks.flatMap(score));
  model.close();
  const all = results.flat();
  const sameTop = mean(all.map(({ isSameTop }) => isSameTop));
  const late = all.filter(({ position }) => position >= LATE_POSITION);
  const columns = [...results, all, late].map((column) => column.map(({ kld }) => kld));
  baseline ??= columns;
  const cells = columns.map((own, at) => cell(own, baseline[at]));
  cells.push(`${(100 * sameTop).toFixed(1)} %`);
  const megabytes = Math.round(statSync(file).size / 1e6);
  console.log(`| ${basename(file, '.gguf')} | ${megabytes} | ${cells.join(' | ')} |`);
}
reference.close();
