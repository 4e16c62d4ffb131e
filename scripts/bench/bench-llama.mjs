// Bench llama: a model in libllama as users run it on a CPU: no BLAS, so activations are rounded to 8 bits, and
// the default cache and attention.
import koffi from 'koffi';
import { openLibraries } from '../../cluster-tests/oracle/llama-libraries.mjs';
import { libraries } from './bench-programs.mjs';

// Larger than llama.cpp's parameter structs, which only pass through.
koffi.struct('Words', { words: koffi.array('uint32', 64) });
koffi.struct('Batch', {
  tokenCount: 'int32',
  tokens: 'int32 *',
  embeddings: 'float *',
  positions: 'int32 *',
  sequenceCounts: 'int32 *',
  sequences: 'int32 **',
  wanted: 'int8 *',
});
const Log = koffi.proto('void Log(int32 level, void *text, void *user)');

const { ggml, llama: lib } = openLibraries(libraries);
lib.func('void llama_log_set(Log *log, void *user)')(
  koffi.register(() => undefined, koffi.pointer(Log)),
  null,
);
ggml.func('void ggml_backend_load_all_from_path(const char *directory)')(libraries);
lib.func('void llama_backend_init()')();
const llama = {
  modelDefaults: lib.func('Words llama_model_default_params()'),
  contextDefaults: lib.func('Words llama_context_default_params()'),
  load: lib.func('void *llama_model_load_from_file(const char *file, Words params)'),
  free: lib.func('void llama_model_free(void *model)'),
  open: lib.func('void *llama_init_from_model(void *model, Words params)'),
  close: lib.func('void llama_free(void *context)'),
  vocabulary: lib.func('void *llama_model_get_vocab(void *model)'),
  vocabularySize: lib.func('int32 llama_vocab_n_tokens(void *vocabulary)'),
  tokenize: lib.func(
    'int32 llama_tokenize(void *vocabulary, uint8 *text, int32 bytes, _Out_ int32 *ids, int32 idsMax, bool addSpecial, bool parseSpecial)',
  ),
  setThreads: lib.func('void llama_set_n_threads(void *context, int32 one, int32 batch)'),
  memory: lib.func('void *llama_get_memory(void *context)'),
  clearMemory: lib.func('void llama_memory_clear(void *memory, bool data)'),
  decode: lib.func('int32 llama_decode(void *context, Batch batch)'),
  logits: lib.func('void *llama_get_logits_ith(void *context, int32 index)'),
};

/** Its context has llama.cpp's default of 512 tokens. */
export function openModel(file, threads) {
  const model = llama.load(file, llama.modelDefaults());
  const context = model && llama.open(model, llama.contextDefaults());
  if (!context) throw new Error(`llama.cpp cannot load ${file}`);
  llama.setThreads(context, threads, threads);
  const vocabulary = llama.vocabulary(model);
  const width = llama.vocabularySize(vocabulary);
  return {
    /** With a BOS token if the model takes one. */
    tokenize(text) {
      const bytes = Buffer.from(text);
      const ids = new Int32Array(bytes.length + 2);
      return ids.slice(
        0,
        llama.tokenize(vocabulary, bytes, bytes.length, ids, ids.length, true, false),
      );
    },
    /** A row of log probabilities for each token from `first` on. */
    predict(tokens, first) {
      llama.clearMemory(llama.memory(context), true);
      const code = llama.decode(context, {
        ...{ tokenCount: tokens.length, tokens, positions: tokens.map((_, at) => at) },
        ...{ embeddings: null, sequenceCounts: null, sequences: null },
        wanted: new Int8Array(tokens.length).fill(1, first),
      });
      if (code !== 0) throw new Error(`llama_decode returned ${code}`);
      const rows = new Float32Array((tokens.length - first) * width);
      for (let at = first; at < tokens.length; at++) {
        const logits = new Float32Array(koffi.view(llama.logits(context, at), 4 * width));
        logSoftmax(logits, rows.subarray((at - first) * width));
      }
      return rows;
    },
    close() {
      llama.close(context);
      llama.free(model);
    },
  };
}

function logSoftmax(logits, into) {
  let [most, sum] = [-Infinity, 0];
  for (let id = 0; id < logits.length; id++) most = Math.max(most, logits[id]);
  for (let id = 0; id < logits.length; id++) sum += Math.exp(logits[id] - most);
  const logSum = most + Math.log(sum);
  for (let id = 0; id < logits.length; id++) into[id] = logits[id] - logSum;
}
