/** Recognizes the forms that earlier versions of llama.cpp's converter wrote. */

import { FaultError } from '../../../../proto/fault.ts';
import type { Model } from '../family.ts';
import { ggufModelFaults } from '../gguf-faults.ts';
import { str } from '../key-values.ts';

const PRE_TOKENIZER = 'tokenizer.ggml.pre';
const SINGLE_EXPERT = /^blk\.\d+\.ffn_(?:gate|up|down)\.\d+\.weight$/;

/** The name that an older GGUF has for a tensor, or for its first expert. */
export function olderName(name: string): string {
  return name
    .replace(/_exps\.weight$/, '.0.weight')
    .replace(/\.attn_[kv]_b\.weight$/, '.attn_kv_b.weight');
}

/** Whether latent attention still has one matrix for keys and values. llama.cpp runs that form, but quantd does not. */
export function hasOlderAttention({ tensors }: Model): boolean {
  const has = (part: string): boolean =>
    tensors.some(({ name }) => name.endsWith(`.${part}.weight`));
  return has('attn_kv_b') && !has('attn_k_b');
}

/** @throws FaultError QD-3308 if llama.cpp would not load a file with these tensors */
export function checkExpertsStacked({ tensors }: Model): void {
  const single = tensors.find(({ name }) => SINGLE_EXPERT.test(name));
  if (single) throw new FaultError(ggufModelFaults.singleExperts, { tensor: single.name });
}

/** @param stated the rule that the user has given with `--override-kv`, which calibration must use too */
export function withPreTokenizer(model: Model, stated: string | undefined): Model {
  if (stated === undefined) return model;
  const rule = str(PRE_TOKENIZER, stated);
  const { general } = model;
  const at = general.findIndex(({ key }) => key === PRE_TOKENIZER);
  return { ...model, general: at < 0 ? [...general, rule] : general.with(at, rule) };
}

/** @throws FaultError QD-3309 if llama.cpp would guess how to split text into words */
export function checkPreTokenizer({ general }: Model): void {
  const textOf = (name: string): unknown => general.find(({ key }) => key === name)?.value.value;
  if (textOf('tokenizer.ggml.model') === 'gpt2' && textOf(PRE_TOKENIZER) === undefined)
    throw new FaultError(ggufModelFaults.noPreTokenizer, { key: PRE_TOKENIZER });
}
