// Bench llama: a model in libllama as users run it on a CPU: no BLAS, so activations are rounded to 8 bits, and
// the default cache and attention. QUANTD_ISA=avx2 limits it to AVX2, like quantd.
import { readFileSync } from 'node:fs';
import { Template } from '@huggingface/jinja';
import koffi from 'koffi';
import { bindInference, openLibraries } from '../../cluster-tests/oracle/llama-libraries.mjs';
import { libraries } from './bench-programs.mjs';

const Log = koffi.proto('void Log(int32 level, void *text, void *user)');

const { ggml, llama: lib } = openLibraries(libraries);
lib.func('void llama_log_set(Log *log, void *user)')(
  koffi.register(() => undefined, koffi.pointer(Log)),
  null,
);
/** The name of the CPU backend in use, such as haswell or zen4. */
export const cpuBackend = loadBackend();
lib.func('void llama_backend_init()')();
const llama = {
  ...bindInference(lib),
  chatTemplate: lib.func('const char *llama_model_chat_template(void *model, const char *name)'),
  bos: lib.func('int32 llama_vocab_bos(void *vocabulary)'),
  eos: lib.func('int32 llama_vocab_eos(void *vocabulary)'),
  tokenText: lib.func('const char *llama_vocab_get_text(void *vocabulary, int32 token)'),
  isEnd: lib.func('bool llama_vocab_is_eog(void *vocabulary, int32 token)'),
  detokenize: lib.func(
    'int32 llama_detokenize(void *vocabulary, int32 *ids, int32 count, _Out_ uint8 *text, int32 bytesMax, bool removeSpecial, bool showSpecial)',
  ),
  removeTokens: lib.func(
    'bool llama_memory_seq_rm(void *memory, int32 sequence, int32 from, int32 to)',
  ),
  copyTokens: lib.func(
    'void llama_memory_seq_cp(void *memory, int32 source, int32 target, int32 from, int32 to)',
  ),
};

// Indexes of 32-bit words in llama_context_params.
const CONTEXT_WORD = { tokens: 0, batch: 1, microBatch: 2, sequences: 3, cacheFlags: 35 };
const KV_UNIFIED_FLAG = 1 << 8;
const BATCH_TOKENS_MAX = 16384;
const MICRO_BATCH_TOKENS = 1024;
const TOKEN_BYTES_MAX = 256;

function loadBackend() {
  if (process.env['QUANTD_ISA'] === 'avx2') {
    // quantd's AVX2 kernels also use AVX-VNNI where the processor has it.
    const hasVnni = readFileSync('/proc/cpuinfo', 'utf8').includes('avx_vnni');
    const file = `${libraries}/libggml-cpu-${hasVnni ? 'alderlake' : 'haswell'}.so`;
    ggml.func('void *ggml_backend_load(const char *file)')(file);
  } else {
    ggml.func('void ggml_backend_load_all_from_path(const char *directory)')(libraries);
  }
  return /libggml-cpu-(\w+)\.so/.exec(readFileSync('/proc/self/maps', 'utf8'))?.[1];
}

/** @typedef {import('../../cluster-tests/tasks/language-model.ts').LanguageModel} LanguageModel */

/**
 * @param {string} file @param {number} threads @param {LanguageModel['context']} options
 * @returns {LanguageModel & { predict(tokens: Int32Array, first: number): Float32Array }}
 */
export function openModel(file, threads, options) {
  const model = llama.load(file, llama.modelDefaults());
  const context = model && llama.open(model, createContextParams(options));
  if (!context) throw new Error(`llama.cpp cannot load ${file}`);
  llama.setThreads(context, threads, threads);
  const vocabulary = llama.vocabulary(model);
  const width = llama.vocabularySize(vocabulary);
  const cache = llama.memory(context);

  /** @param {string} text @param {{ isChat: boolean }} options a template writes its own special tokens */
  function tokenize(text, { isChat }) {
    const bytes = Buffer.from(text);
    const ids = new Int32Array(bytes.length + 2);
    const count = llama.tokenize(vocabulary, bytes, bytes.length, ids, ids.length, !isChat, isChat);
    return ids.slice(0, count);
  }

  /** @type {LanguageModel['decode']} */
  function decode(batch) {
    // llama.cpp would abort.
    if (batch.length > Math.min(options.tokens, BATCH_TOKENS_MAX))
      throw new Error(`a batch of ${batch.length} tokens is too large: the texts are too long`);
    const code = llama.decode(context, {
      tokenCount: batch.length,
      tokens: Int32Array.from(batch, ({ token }) => token),
      embeddings: null,
      positions: Int32Array.from(batch, ({ position }) => position),
      sequenceCounts: Int32Array.from(batch, ({ sequences }) => sequences.length),
      sequences: batch.map(({ sequences }) => Int32Array.from(sequences)),
      wanted: Int8Array.from(batch, ({ needsLogits }) => Number(needsLogits)),
    });
    if (code !== 0) throw new Error(`llama_decode returned ${code}`);
    return batch.flatMap(({ needsLogits }, at) =>
      needsLogits ? [new Float32Array(koffi.view(llama.logits(context, at), 4 * width))] : [],
    );
  }

  return {
    context: options,
    tokenize: (text) => tokenize(text, { isChat: false }),
    tokenizeChat(messages, answerPrefix) {
      const template = llama.chatTemplate(model, null);
      if (template === null) throw new Error(`${file} has no chat template`);
      const [bos, eos] = [llama.bos(vocabulary), llama.eos(vocabulary)].map((token) =>
        token < 0 ? '' : llama.tokenText(vocabulary, token),
      );
      const values = { messages, add_generation_prompt: true, bos_token: bos, eos_token: eos };
      return tokenize(new Template(template).render(values) + answerPrefix, { isChat: true });
    },
    detokenize: (tokens) => detokenize(vocabulary, tokens),
    isEnd: (token) => llama.isEnd(vocabulary, token),
    decode,
    truncate(sequence, length) {
      if (!llama.removeTokens(cache, sequence, length, -1))
        throw new Error(`llama.cpp cannot rewind ${file}, which may be a recurrent model`);
    },
    copySequence(from, to) {
      llama.removeTokens(cache, to, -1, -1);
      llama.copyTokens(cache, from, to, -1, -1);
    },
    clearCache: () => llama.clearMemory(cache, false),
    /** A row of log probabilities for each token from `first` on. */
    predict(tokens, first) {
      llama.clearMemory(cache, true);
      const batch = [...tokens].map((token, position) => ({
        token,
        position,
        sequences: [0],
        needsLogits: position >= first,
      }));
      const rows = new Float32Array((tokens.length - first) * width);
      for (const [at, logits] of decode(batch).entries())
        logSoftmax(logits, rows.subarray(at * width));
      return rows;
    },
    close() {
      llama.close(context);
      llama.free(model);
    },
  };
}

/** @param {LanguageModel['context']} options */
function createContextParams({ tokens, sequences, kvCache }) {
  const params = llama.contextDefaults();
  params.words[CONTEXT_WORD.tokens] = tokens;
  params.words[CONTEXT_WORD.batch] = Math.min(tokens, BATCH_TOKENS_MAX);
  params.words[CONTEXT_WORD.microBatch] = MICRO_BATCH_TOKENS;
  params.words[CONTEXT_WORD.sequences] = sequences;
  if (kvCache === 'unified') params.words[CONTEXT_WORD.cacheFlags] |= KV_UNIFIED_FLAG;
  return params;
}

/** @param {unknown} vocabulary @param {readonly number[]} tokens */
function detokenize(vocabulary, tokens) {
  const text = Buffer.alloc(tokens.length * TOKEN_BYTES_MAX);
  const bytes = llama.detokenize(
    vocabulary,
    tokens,
    tokens.length,
    text,
    text.length,
    false,
    false,
  );
  return text.toString('utf8', 0, bytes);
}

function logSoftmax(logits, into) {
  let [most, sum] = [-Infinity, 0];
  for (let id = 0; id < logits.length; id++) most = Math.max(most, logits[id]);
  for (let id = 0; id < logits.length; id++) sum += Math.exp(logits[id] - most);
  const logSum = most + Math.log(sum);
  for (let id = 0; id < logits.length; id++) into[id] = logits[id] - logSum;
}
