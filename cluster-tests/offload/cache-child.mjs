// @ts-check
// Prints the size of llama.cpp's KV cache in each ggml type: cache-child.mjs LIBRARIES GGUF CONTEXT TYPE...

import { bindInference, openLibraries } from '../oracle/llama-libraries.mjs';

// These are the positions of fields in the parameter structs of v0.9.0, in 32-bit words.
const MODEL = { loadMode: 6, noAlloc: 19 };
const CONTEXT = { tokens: 0, outputs: 5, typeK: 26, typeV: 27, fullSlidingCache: 35 };

const [directory = '', file, tokens, ...types] = process.argv.slice(2);
const { ggml, llama } = openLibraries(directory);
ggml.func('void ggml_backend_load_all_from_path(const char *directory)')(directory);
const { modelDefaults, contextDefaults, load, open, close } = bindInference(llama);

const params = modelDefaults();
params.words[MODEL.loadMode] = 0;
params.words[MODEL.noAlloc] = 1;
const model = load(file, params);
for (const type of types) {
  const context = contextDefaults();
  context.words[CONTEXT.tokens] = Number(tokens);
  context.words[CONTEXT.outputs] = 1;
  context.words[CONTEXT.fullSlidingCache] = 0;
  context.words[CONTEXT.typeK] = Number(type);
  context.words[CONTEXT.typeV] = Number(type);
  // llama.cpp logs the sizes.
  process.stderr.write('\nnext type\n');
  const opened = open(model, context);
  if (opened === null) process.stderr.write('\nno context\n');
  else close(opened);
}
