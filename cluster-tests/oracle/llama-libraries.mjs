/**
 * Llama libraries: those of llama.cpp, opened in the order in which they need each other.
 *
 *   directory of @node-llama-cpp/linux-x64 ──▶ openLibraries ──▶ {base, ggml, llama} ──▶ bindInference
 */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import koffi from 'koffi';

/** One past the last ggml type, which says "not set" in parameters; the package's release decides. */
export const GGML_TYPE_COUNT = 44;

/** Parameter structs travel by value on the stack: a larger array than the struct is harmless. */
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

export function openLibraries(directory) {
  const open = (pattern) => {
    const name = readdirSync(directory).find((file) => pattern.test(file));
    if (name === undefined) throw new Error(`no file like ${pattern} beside the oracle`);
    return koffi.load(join(directory, name), { global: true, lazy: true });
  };
  const base = open(/^libggml-base\.so$/);
  // The names of the others end with the release.
  const ggml = open(/^libggml\.v.*\.so$/);
  return { base, ggml, llama: open(/^libllama\.v.*\.so$/) };
}

/** The functions of libllama that load a model and run it. */
export function bindInference(lib) {
  return {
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
    logits: lib.func('float *llama_get_logits_ith(void *context, int32 index)'),
  };
}
