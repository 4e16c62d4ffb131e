// @ts-check
// Lets llama.cpp's --fit place a model, and prints its table of memory: fit-child.mjs LIBRARIES GGUF CONTEXT

import { join } from 'node:path';
import koffi from 'koffi';
import { bindInference, openLibraries } from '../oracle/llama-libraries.mjs';

// These are the positions of fields in the parameter structs of v0.9.0, in 32-bit words.
const MODEL = { loadMode: 6, noAlloc: 19 };
const CONTEXT = { tokens: 0, outputs: 5, fullSlidingCache: 35 };
const DEVICES_MAX = 16;
const OVERRIDES_MAX = 4096;
const MARGIN_BYTES = 1n << 30n;
const LOG_LEVEL = 4;

const [directory = '', file, tokens] = process.argv.slice(2);
const { ggml, llama } = openLibraries(directory);
const common = koffi.load(join(directory, 'libllama-common.so'));
const fitParams = common.func(
  '_Z17common_fit_paramsPKcP18llama_model_paramsP20llama_context_paramsPfP32llama_model_tensor_buft_overridePmjPK22common_fit_extra_model14ggml_log_level',
  'int',
  ['str', 'void *', 'void *', 'void *', 'void *', 'void *', 'uint32', 'void *', 'int'],
);
ggml.func('void ggml_backend_load_all_from_path(const char *directory)')(directory);
const { modelDefaults, contextDefaults, load, open } = bindInference(llama);

const [model, context] = [modelDefaults(), contextDefaults()];
// llama-cli and llama-server set these for one slot.
context.words[CONTEXT.tokens] = Number(tokens);
context.words[CONTEXT.outputs] = 1;
context.words[CONTEXT.fullSlidingCache] = 0;
const split = koffi.alloc('float', DEVICES_MAX);
const overrides = koffi.alloc('void *', 2 * OVERRIDES_MAX);
const margins = new BigUint64Array(DEVICES_MAX).fill(MARGIN_BYTES);
const status = fitParams(
  file,
  model.words,
  context.words,
  split,
  overrides,
  margins,
  4096,
  null,
  LOG_LEVEL,
);
if (status !== 0) throw new Error(`--fit failed with status ${status}`);

model.words[MODEL.loadMode] = 0;
model.words[MODEL.noAlloc] = 1;
const opened = open(load(file, model), context);
common.func('void _Z30common_log_set_verbosity_tholdi(int level)')(LOG_LEVEL);
common.func('void _Z29common_memory_breakdown_printPK13llama_context(void *context)')(opened);
const log = common.func('void *_Z15common_log_mainv()')();
common.func('void _Z16common_log_flushP10common_log(void *log)')(log);
