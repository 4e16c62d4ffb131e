// Bench llama: a model in libllama as users run it on a CPU: no BLAS, so activations are rounded to 8 bits, and
// the default cache and attention.
import koffi from 'koffi';
import { bindInference, openLibraries } from '../../cluster-tests/oracle/llama-libraries.mjs';
import { libraries } from './bench-programs.mjs';

const Log = koffi.proto('void Log(int32 level, void *text, void *user)');

const { ggml, llama: lib } = openLibraries(libraries);
lib.func('void llama_log_set(Log *log, void *user)')(
  koffi.register(() => undefined, koffi.pointer(Log)),
  null,
);
ggml.func('void ggml_backend_load_all_from_path(const char *directory)')(libraries);
lib.func('void llama_backend_init()')();
const llama = bindInference(lib);

// Indexes of 32-bit words in llama_context_params.
const [CONTEXT_TOKENS_WORD, BATCH_TOKENS_WORD] = [0, 1];

export function openModel(file, threads, contextTokens) {
  const model = llama.load(file, llama.modelDefaults());
  const params = llama.contextDefaults();
  params.words[CONTEXT_TOKENS_WORD] = contextTokens;
  params.words[BATCH_TOKENS_WORD] = contextTokens;
  const context = model && llama.open(model, params);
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
