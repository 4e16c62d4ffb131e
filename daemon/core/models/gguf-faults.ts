/** What can be wrong with a GGUF as the source of a run: QD-33xx. */

import { exitCodes, type FaultKind } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const ggufModelFaults = {
  noModel: {
    code: 'QD-3301',
    exit: exitCodes.input,
    what: 'the GGUF does not contain a model',
    remedies: [step('give the GGUF of a model: an importance matrix is not one')],
  },
  badFact: {
    code: 'QD-3302',
    exit: exitCodes.input,
    what: 'a metadata key that describes the model has an impossible value',
    remedies: [step('the program that wrote this file is faulty: convert the model again')],
  },
  alreadyQuantized: {
    code: 'QD-3303',
    exit: exitCodes.usage,
    what: 'a tensor is already quantized and would lose precision again',
    remedies: [
      inTerminal('quantize the F16, BF16 or F32 GGUF, or add --allow-requantize'),
      remedies.original,
    ],
  },
  noNumbers: {
    code: 'QD-3304',
    exit: exitCodes.input,
    what: 'a tensor to quantize has a type that this version cannot read',
    remedies: [
      inTerminal("leave it as it is: --tensor-type 'PATTERN=ITS_OWN_TYPE'"),
      remedies.original,
    ],
  },
  badLayer: {
    code: 'QD-3305',
    exit: exitCodes.usage,
    what: 'the model has no such layer to prune',
    remedies: [inTerminal('layers count from 0: --prune-layers 20,21'), remedies.options],
  },
  conversion: {
    code: 'QD-3306',
    exit: exitCodes.usage,
    what: 'quantd convert needs a checkpoint, and SOURCE is a file',
    remedies: [
      inTerminal('use: quantd quantize SOURCE.gguf --type F16 --out DIR'),
      remedies.options,
    ],
    isAboutOptions: true,
  },
  metadata: {
    code: 'QD-3307',
    exit: exitCodes.usage,
    what: '--metadata is for checkpoints: a GGUF keeps its own metadata',
    remedies: [
      inTerminal(
        "set single keys with --override-kv 'general.author=str:…', or afterwards with quantd retouch",
      ),
      remedies.options,
    ],
    isAboutOptions: true,
  },
  singleExperts: {
    code: 'QD-3308',
    exit: exitCodes.input,
    what: 'the GGUF has a tensor for each expert, an old form that llama.cpp no longer loads',
    remedies: [step("use the model's checkpoint, or a GGUF that was converted after April 2024")],
  },
  noPreTokenizer: {
    code: 'QD-3309',
    exit: exitCodes.input,
    what: 'the GGUF does not name its pre-tokenizer, so llama.cpp would split text into the wrong tokens',
    remedies: [
      inTerminal(
        "use the model's checkpoint, or name the rule, such as llama-bpe for Llama 3: add --override-kv tokenizer.ggml.pre=str:RULE, or run quantd retouch FILE --set tokenizer.ggml.pre=str:RULE --in-place",
      ),
      remedies.original,
    ],
  },
} as const satisfies Record<string, FaultKind>;
