/** Faults of an adapter and its base model. */

import { exitCodes, type FaultDetail, FaultError, type FaultKind } from '../../../proto/fault.ts';
import { hintOf, inTerminal, remedies } from '../../../proto/remedy.ts';
import type { UnusableTensor } from '../checkpoint/checkpoint.ts';
import { checkpointFaults } from '../checkpoint/faults.ts';

const exit = exitCodes.input;

export const loraFaults = {
  unsupported: checkpointFaults.adapter,
  base: {
    code: 'QD-2234',
    exit,
    what: 'the base model of the adapter cannot be used',
    remedies: [
      inTerminal(
        'name the unquantized checkpoint that it was trained on: --base ORG/NAME, or --base DIR',
      ),
      remedies.base,
    ],
  },
  mismatch: {
    code: 'QD-2235',
    exit,
    what: 'the adapter does not fit its base model',
    remedies: [
      inTerminal('name the model that it was trained on: --base ORG/NAME, or --base DIR'),
      remedies.base,
    ],
  },
  notApplied: {
    code: 'QD-2236',
    exit,
    what: 'the adapter changes a tensor that no output would contain',
    remedies: [
      inTerminal('check that the base model is the one that it was trained on'),
      remedies.base,
    ],
  },
  needsMerge: {
    code: 'QD-2237',
    exit,
    what: 'llama.cpp cannot load this adapter as a file of its own',
    remedies: [
      inTerminal('merge it instead: quantd convert ADAPTER --type BF16 --out FILE'),
      remedies.options,
    ],
  },
} as const satisfies Record<string, FaultKind>;

const MLX_HINT = 'merge it with mlx_lm.fuse, and pass that folder';

type Named = Pick<UnusableTensor, 'file' | 'name'>;

export function unsupported({ file, name }: Named, why: string, hint?: string): FaultError {
  const ofMlx = file.endsWith('adapters.safetensors') ? MLX_HINT : undefined;
  return new FaultError(loraFaults.unsupported, { file, tensor: name, why, hint: hint ?? ofMlx });
}

export function mismatch({ file, name }: Named, why: string): FaultError {
  return new FaultError(loraFaults.mismatch, { file, tensor: name, why });
}

export function notAnAdapter(detail: FaultDetail): FaultError {
  return new FaultError({ ...loraFaults.base, what: 'the model is not an adapter' }, detail);
}

/** For a tensor without a target. The base model is blamed only if another one could have that target. */
export function missingTarget(tensor: Named, target: string): FaultError {
  if (/^(?:score|classifier|qa_outputs|v_head)\./.test(target)) {
    const why = 'it is the head of a classifier or reward model, which the base model lacks';
    const hint =
      "for a BERT, XLM-RoBERTa or ModernBERT reranker, save the result of PEFT's merge_and_unload() with its tokenizer, and pass that folder; otherwise run this model with transformers";
    return unsupported(tensor, why, hint);
  }
  if (/\.experts\.(?:gate_up|down)_projs\./.test(target)) {
    const hint = 'merge it with save_pretrained_merged of Unsloth, and pass that folder';
    return unsupported(tensor, "it belongs to the experts of Unsloth's 4-bit gpt-oss", hint);
  }
  if (/lora|adapter|modules_to_save|\._/i.test(target))
    return unsupported(tensor, 'quantd does not know this form of name');
  const hint = `${hintOf(loraFaults.mismatch)}. If this is that model, ${hintOf(loraFaults.unsupported)}`;
  const why = `the base model has no ${target}`;
  return new FaultError(loraFaults.mismatch, { file: tensor.file, tensor: tensor.name, why, hint });
}
