/** Faults of importing a file into another program. */

import { exitCodes, type FaultKind } from '../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../proto/remedy.ts';

export const importFaults = {
  noOllama: {
    code: 'QD-1401',
    exit: exitCodes.environment,
    what: 'Ollama does not answer',
    remedies: [
      inTerminal('start the Ollama app or ollama serve, or set OLLAMA_HOST to its address'),
      step('start the Ollama app'),
      remedies.retry,
    ],
  },
  noLmStudio: {
    code: 'QD-1402',
    exit: exitCodes.environment,
    what: "LM Studio's models folder was not found",
    remedies: [step('install LM Studio and start it once')],
  },
  nameTaken: {
    code: 'QD-1403',
    exit: exitCodes.usage,
    what: 'another model of this name is already there',
    remedies: [
      inTerminal('add --overwrite to replace it, or choose another name'),
      step('remove that model'),
    ],
  },
  notAModel: {
    code: 'QD-1404',
    exit: exitCodes.input,
    what: 'this file cannot be imported',
    remedies: [step('name the GGUF of a model, as quantd quantize writes it')],
  },
  unsupported: {
    code: 'QD-1405',
    exit: exitCodes.environment,
    what: 'this Ollama cannot run the model',
    remedies: [step('upgrade Ollama')],
  },
  noChatFormat: {
    code: 'QD-1406',
    exit: exitCodes.environment,
    what: "this Ollama cannot follow the model's chat template",
    remedies: [
      inTerminal(
        "use a program that runs the file's own template: llama.cpp, or LM Studio with --lm-studio",
      ),
      step("use LM Studio or llama.cpp, which run the file's own template"),
    ],
  },
  failed: {
    code: 'QD-1407',
    exit: exitCodes.environment,
    what: 'the import failed',
    remedies: [
      inTerminal(
        'check that there is disk space for a copy of the model (some versions of Ollama make two), and run the same command again',
      ),
      step('check that there is disk space for a copy of the model'),
      remedies.retry,
    ],
  },
} as const satisfies Record<string, FaultKind>;
