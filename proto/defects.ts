/**
 * The ways in which a GGUF that quantd can write would not behave like its model. Each is refused before any work,
 * unless `--allow` names its code. The card of a release then repeats `what`, so that must make sense to a downloader.
 */

import { exitCodes, type FaultKind } from './fault.ts';
import { inTerminal, remedies, step } from './remedy.ts';

export const defects = {
  incompleteDownload: {
    code: 'QD-2901',
    exit: exitCodes.input,
    what: "the download lacks files that decide the model's chat template or pooling",
    remedies: [step('download the missing files')],
  },
  missingModules: {
    code: 'QD-2902',
    exit: exitCodes.input,
    what: 'the embedding model lacks its Pooling or Dense modules, so its vectors may differ from the original',
    remedies: [
      step(
        "copy modules.json and the numbered folders, such as 1_Pooling, from the model's repository",
      ),
    ],
  },
  rerankerScores: {
    code: 'QD-2903',
    exit: exitCodes.input,
    what: "llama.cpp cannot compute this reranker's scores",
    remedies: [
      step('use sentence-transformers, or a reranker based on XLM-RoBERTa, ModernBERT or Qwen3'),
    ],
  },
  guessedReranker: {
    code: 'QD-2904',
    exit: exitCodes.input,
    what: 'only a name or a tag suggests that the model is a reranker, and as a reranker it cannot generate text',
    remedies: [
      step(
        'write "pipeline_tag: text-generation" for a chat model, or "pipeline_tag: text-ranking" for a reranker, into the metadata of its README.md',
      ),
    ],
  },
  brokenTemplate: {
    code: 'QD-2905',
    exit: exitCodes.input,
    what: 'the chat template cannot be parsed or run, so llama.cpp may not load the file',
    remedies: [step("correct the template, or use the base model's")],
  },
  endlessAnswers: {
    code: 'QD-2906',
    exit: exitCodes.input,
    what: "llama.cpp would not stop at all of the model's end tokens",
    remedies: [
      step(
        'remove the tokens that the model does not end with from eos_token_id in generation_config.json',
      ),
    ],
  },
  tokenWithoutRow: {
    code: 'QD-2907',
    exit: exitCodes.input,
    what: 'the chat format uses a token that has no row in the embedding',
    remedies: [
      step(
        'use the tokenizer and chat template that the model was trained with, or resize its embedding and train it',
      ),
    ],
  },
  otherPreTokenizer: {
    code: 'QD-2908',
    exit: exitCodes.input,
    what: 'the vocabulary was made with another pre-tokenizer, so text would be split wrongly',
    remedies: [
      inTerminal(
        "copy the base model's tokenizer.json into the folder, or name llama.cpp's pre-tokenizer: --override-kv tokenizer.ggml.pre=str:NAME",
      ),
      step("copy the base model's tokenizer.json into the folder"),
    ],
  },
  untypedRopeScaling: {
    code: 'QD-2909',
    exit: exitCodes.input,
    what: 'the RoPE scaling has no type, so it would be ignored',
    remedies: [step('add "rope_type": "yarn" or "linear" beside the factor, or remove the factor')],
  },
  prunedKeys: {
    code: 'QD-2910',
    exit: exitCodes.input,
    what: 'the header does not fit the pruned layers, so llama.cpp may not load the file or may run it wrongly',
    remedies: [inTerminal('leave out --compat')],
  },
  overflow: {
    code: 'QD-2911',
    exit: exitCodes.input,
    what: "some activations are too large for their tensor's type, so llama.cpp may compute NaN",
    remedies: [
      step(
        'quantize the checkpoint again with this version, which gives those tensors a larger type',
      ),
    ],
  },
  wrongPrompts: {
    code: 'QD-2912',
    exit: exitCodes.input,
    what: 'the chat template does not turn a conversation into a usable prompt',
    remedies: [step("correct the template, or use the base model's")],
  },
  missingTemplate: {
    code: 'QD-2913',
    exit: exitCodes.input,
    what: 'the chat model has no chat template, so llama.cpp would chat in another format',
    remedies: [
      inTerminal(
        "give one with --chat-template FILE, or put a chat_template.jinja into the checkpoint's folder",
      ),
      step("put a chat_template.jinja into the checkpoint's folder"),
    ],
  },
  unknownRule: {
    code: 'QD-2914',
    exit: exitCodes.input,
    what: 'a metadata key names an unknown rule, so llama.cpp may not load the file',
    remedies: [step('correct the name, unless a newer llama.cpp has it')],
  },
  otherVectors: {
    code: 'QD-2915',
    exit: exitCodes.input,
    what: 'llama.cpp would give other vectors or scores than the original model',
    remedies: [step('use sentence-transformers, unless your program makes up for the difference')],
  },
  unappliedAdapter: {
    code: 'QD-2950',
    exit: exitCodes.input,
    what: 'a LoRA adapter lies beside the model, and may not be merged into it',
    remedies: [
      inTerminal(
        'name the base model with --base, or move the adapter away if the model was saved with it merged',
      ),
      remedies.base,
    ],
  },
  emptyAdapter: {
    code: 'QD-2951',
    exit: exitCodes.input,
    what: 'the adapter changes nothing, so the result is its base model',
    remedies: [
      step(
        'it was saved before training or without its weights: pass a later checkpoint, or save it again',
      ),
    ],
  },
  adapterTokens: {
    code: 'QD-2952',
    exit: exitCodes.input,
    what: 'the adapter was trained with tokens that the tokenizer lacks',
    remedies: [
      step(
        "save the tokenizer from training into the adapter's folder (tokenizer.save_pretrained)",
      ),
    ],
  },
  roundedAdapter: {
    code: 'QD-2953',
    exit: exitCodes.input,
    what: "rounding to 16 bits erases part of the adapter's changes",
    remedies: [step('use F32')],
  },
  adapterConfig: {
    code: 'QD-2954',
    exit: exitCodes.input,
    what: "the settings in the adapter's config.json are not applied",
    remedies: [
      inTerminal(
        'edit a copy of the base model and pass that as --base, or delete the file if training did not change them',
      ),
      remedies.base,
    ],
  },
  adapterSettings: {
    code: 'QD-2955',
    exit: exitCodes.input,
    what: "the adapter was trained with another chat template or other settings than its base model's, which its own GGUF cannot hold",
    remedies: [step('merge it instead')],
  },
} as const satisfies Record<string, FaultKind>;

export type DefectKind = (typeof defects)[keyof typeof defects];

export function findDefect(code: string): DefectKind | undefined {
  return Object.values(defects).find((kind) => kind.code === code);
}
