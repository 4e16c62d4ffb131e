/**
 * Llama child: the one process that touches libllama, because libllama aborts where it disagrees.
 *
 *   {id, task, …} over the channel of fork ──▶ libllama by koffi ──▶ {id, ok, value | error}
 *
 * Started by llama.ts, which says what the tasks mean. The words of the parameter structs were
 * found by experiment on the release inside @node-llama-cpp/linux-x64; `checkDefaults` refuses a binary that lays them out otherwise.
 */

import { readFileSync } from 'node:fs';
import process from 'node:process';
import koffi from 'koffi';
import { bindInference, GGML_TYPE_COUNT, openLibraries } from './llama-libraries.mjs';

const [directory, threadsText] = process.argv.slice(2);
const threads = Number(threadsText);

const TensorType = koffi.struct('TensorType', { pattern: 'const char *', type: 'int32' });
const Importance = koffi.struct('Importance', {
  name: 'const char *',
  data: 'float *',
  count: 'size_t',
});
koffi.struct('QuantizeParams', {
  threads: 'int32',
  ftype: 'int32',
  outputType: 'int32',
  embeddingType: 'int32',
  allowRequantize: 'bool',
  quantizeOutput: 'bool',
  onlyCopy: 'bool',
  pure: 'bool',
  keepSplit: 'bool',
  dryRun: 'bool',
  importance: 'void *',
  overrides: 'void *',
  tensorTypes: 'TensorType *',
  pruned: 'void *',
});

/** Where the words of llama_context_params stand. */
const contextWord = {
  contextTokens: 0,
  batchTokens: 1,
  microBatchTokens: 2,
  flashAttention: 13,
  typeK: 26,
  typeV: 27,
};
const ggmlF32 = 0;
const ggmlF16 = 1;

const tasks = { quantize, tokenize, logits, embed, metadata, endTokens };
const llama = bind();
checkDefaults();

process.on('message', (request) => {
  const { id } = request;
  try {
    process.send({ id, ok: true, value: tasks[request.task](request) });
  } catch (error) {
    process.send({ id, ok: false, error: String(error?.message ?? error) });
  }
});
process.on('disconnect', () => process.exit(0));
process.send({ ready: true });

function bind() {
  const { ggml, llama: lib } = openLibraries(directory);
  // The AMX backend is no oracle: its logits for one DeepSeek file vary from run to run, and are often NaN.
  if (readFileSync('/proc/cpuinfo', 'utf8').includes('amx_tile')) {
    ggml.func('void *ggml_backend_load(const char *file)')(`${directory}/libggml-cpu-zen4.so`);
  } else {
    ggml.func('void ggml_backend_load_all_from_path(const char *directory)')(directory);
  }
  lib.func('void llama_backend_init()')();
  return {
    ...bindInference(lib),
    quantizeDefaults: lib.func('QuantizeParams llama_model_quantize_default_params()'),
    isEnd: lib.func('bool llama_vocab_is_eog(void *vocabulary, int32 token)'),
    setEmbeddings: lib.func('void llama_set_embeddings(void *context, bool isOn)'),
    pooled: lib.func('void *llama_get_embeddings_seq(void *context, int32 sequence)'),
    loadAdapter: lib.func('void *llama_adapter_lora_init(void *model, const char *path)'),
    setAdapters: lib.func(
      'int32 llama_set_adapters_lora(void *context, void **adapters, size_t count, float *scales)',
    ),
    metaCount: lib.func('int32 llama_model_meta_count(void *model)'),
    metaKey: lib.func(
      'int32 llama_model_meta_key_by_index(void *model, int32 index, _Out_ uint8 *text, size_t bytes)',
    ),
    metaValue: lib.func(
      'int32 llama_model_meta_val_str_by_index(void *model, int32 index, _Out_ uint8 *text, size_t bytes)',
    ),
    quantize: lib.func(
      'uint32 llama_model_quantize(const char *input, const char *output, QuantizeParams *params)',
    ),
  };
}

/** The defaults that give the layout away: two F16 caches in a row, two unset types. */
function checkDefaults() {
  const { words } = llama.contextDefaults();
  const params = llama.quantizeDefaults();
  const asExpected =
    words[contextWord.typeK] === ggmlF16 &&
    words[contextWord.typeV] === ggmlF16 &&
    words[contextWord.contextTokens] === 512 &&
    params.outputType === GGML_TYPE_COUNT &&
    params.embeddingType === GGML_TYPE_COUNT &&
    params.quantizeOutput &&
    !params.pure &&
    !params.dryRun;
  if (!asExpected) throw new Error('this libllama lays its parameters out in another way');
}

function quantize({ input, output, ftype, options }) {
  const { prunedLayers, importance, overrides, tensorTypes, ...plain } = options;
  const params = { ...llama.quantizeDefaults(), threads, ftype, ...plain };
  const placed = [];
  if (prunedLayers !== undefined) {
    params.pruned = place('int32', Int32Array.of(...prunedLayers, -1), placed);
  }
  if (tensorTypes !== undefined) {
    const list = [...tensorTypes, { pattern: null, type: GGML_TYPE_COUNT }];
    params.tensorTypes = place(TensorType, list, placed);
  }
  if (importance !== undefined) params.importance = placeImportance(importance, placed);
  if (overrides !== undefined) params.overrides = placeOverrides(overrides, placed);
  const code = llama.quantize(input, output, params);
  for (const pointer of placed) koffi.free(pointer);
  if (code !== 0) throw new Error(`llama_model_quantize returned ${code}`);
}

/** An array behind a pointer, which lives until it is freed. */
function place(type, values, placed) {
  const pointer = koffi.alloc(type, values.length);
  koffi.encode(pointer, koffi.array(type, values.length), values);
  placed.push(pointer);
  return pointer;
}

/** The weights as an array that ends with a null name. */
function placeImportance(importance, placed) {
  const list = importance.map(({ name, weights }) => ({
    name,
    data: place('float', weights, placed),
    count: weights.length,
  }));
  return place(Importance, [...list, { name: null, data: null, count: 0 }], placed);
}

/** The overrides as an array that ends with an empty key. */
function placeOverrides(overrides, placed) {
  const bytes = Buffer.concat([...overrides.map(encodeOverride), Buffer.alloc(OVERRIDE_BYTES)]);
  return place('uint8', bytes, placed);
}

const OVERRIDE_BYTES = 264;
const overrideTags = { int: 0, float: 1, bool: 2, str: 3 };

/** A tag, a key of 128 bytes, and a union of i64, f64, bool and a text of 128 bytes. */
function encodeOverride({ key, type, value }) {
  const bytes = Buffer.alloc(OVERRIDE_BYTES);
  bytes.writeInt32LE(overrideTags[type], 0);
  bytes.write(key, 4, 127);
  const at = 136;
  if (type === 'int') bytes.writeBigInt64LE(BigInt(value), at);
  else if (type === 'float') bytes.writeDoubleLE(value, at);
  else if (type === 'bool') bytes[at] = value ? 1 : 0;
  else bytes.write(value, at, 127);
  return bytes;
}

function withModel(file, use) {
  const model = llama.load(file, llama.modelDefaults());
  if (model === null) throw new Error('llama.cpp refuses to load the model');
  try {
    return use(model);
  } finally {
    llama.free(model);
  }
}

function tokenize({ model: file, texts, parseSpecial, addBos }) {
  return withModel(file, (model) => {
    const vocabulary = llama.vocabulary(model);
    return texts.map((text) => {
      const bytes = Buffer.from(text, 'utf8');
      // No token is empty, so a text has at most one a byte, and one BOS.
      const ids = new Int32Array(bytes.length + 2);
      const count = llama.tokenize(
        vocabulary,
        bytes,
        bytes.length,
        ids,
        ids.length,
        addBos,
        parseSpecial,
      );
      if (count < 0) throw new Error(`llama_tokenize wants room for ${-count} tokens`);
      return ids.slice(0, count);
    });
  });
}

function endTokens({ model: file }) {
  return withModel(file, (model) => {
    const vocabulary = llama.vocabulary(model);
    const ids = Array.from({ length: llama.vocabularySize(vocabulary) }, (_, id) => id);
    return ids.filter((id) => llama.isEnd(vocabulary, id));
  });
}

function logits({ model: file, sequences, positions, lora }) {
  return withModel(file, (model) => {
    const vocabulary = llama.vocabularySize(llama.vocabulary(model));
    const adapter = lora && llama.loadAdapter(model, lora);
    if (adapter === null) throw new Error('llama.cpp refuses to load the adapter');
    return sequences.map((ids) =>
      withContext(model, ids, (context) => {
        if (adapter) llama.setAdapters(context, [adapter], 1, Float32Array.of(1));
        decode(context, ids);
        const wanted = positions === 'all' ? [...ids.keys()] : [ids.length - 1];
        return wanted.map((index) => readFloats(llama.logits(context, index), vocabulary));
      }),
    );
  });
}

function embed({ model: file, sequences, width }) {
  return withModel(file, (model) =>
    sequences.map((ids) =>
      withContext(model, ids, (context) => {
        llama.setEmbeddings(context, true);
        decode(context, ids);
        return readFloats(llama.pooled(context, 0), width);
      }),
    ),
  );
}

function readFloats(pointer, count) {
  return Float32Array.from(koffi.decode(pointer, koffi.array('float', count)));
}

/** A fresh context for each sequence, so that none sees the cache of another. */
function withContext(model, ids, use) {
  const params = llama.contextDefaults();
  params.words[contextWord.contextTokens] = Math.max(64, ids.length);
  params.words[contextWord.batchTokens] = Math.max(64, ids.length);
  params.words[contextWord.microBatchTokens] = Math.max(64, ids.length);
  params.words[contextWord.flashAttention] = 0;
  params.words[contextWord.typeK] = ggmlF32;
  params.words[contextWord.typeV] = ggmlF32;
  const context = llama.open(model, params);
  if (context === null) throw new Error('llama.cpp makes no context of the model');
  // Its threads wait by spinning, which is slow where others compute too.
  llama.setThreads(context, 1, 1);
  try {
    return use(context);
  } finally {
    llama.close(context);
  }
}

function decode(context, ids) {
  const code = llama.decode(context, {
    tokenCount: ids.length,
    tokens: Int32Array.from(ids),
    embeddings: null,
    positions: Int32Array.from(ids, (_, index) => index),
    // Null means: every token belongs to sequence 0.
    sequenceCounts: null,
    sequences: null,
    wanted: new Int8Array(ids.length).fill(1),
  });
  if (code !== 0) throw new Error(`llama_decode returned ${code}`);
}

function metadata({ model: file }) {
  return withModel(file, (model) => {
    const text = new Uint8Array(65536);
    const read = (call, index) =>
      Buffer.from(text.subarray(0, Math.max(0, call(model, index, text, text.length)))).toString();
    return Array.from({ length: llama.metaCount(model) }, (_, index) => [
      read(llama.metaKey, index),
      read(llama.metaValue, index),
    ]);
  });
}
