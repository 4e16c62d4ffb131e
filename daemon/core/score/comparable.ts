/** Rejects files whose distance from the source would mean nothing. */

import { FaultError } from '../../../proto/fault.ts';
import type { MetadataValue } from '../gguf/metadata.ts';
import type { GgufPart } from '../gguf/reader.ts';
import { byKey } from '../gguf/split.ts';
import { familyOfGguf, isEncoderOnly } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import {
  describeUnapplied,
  describeUnsupported,
  whyTooLossy,
} from '../models/from-gguf/gguf-checkpoint.ts';
import { scoreFaults } from './faults.ts';

// Converters name unused tokens differently.
const OTHER_TOKENS_SHARE_MAX = 0.1;

/** Undefined if the model can be scored. */
export function whyNotScored(model: Model): string | undefined {
  const { architecture } = model.shape;
  const pools = Boolean(metadataOf(model, `${architecture}.pooling_type`)?.value);
  if (pools || model.isBidirectionalDecoder || isEncoderOnly(model.shape))
    return 'it embeds or ranks texts, and predicts no tokens';
  if (model.unappliedKey !== undefined) return describeUnapplied(model.unappliedKey);
  return familyOfGguf(model) === undefined ? describeUnsupported(model) : undefined;
}

/** @throws FaultError QD-5315 if a source that can be scored has too few bits to stand for its model */
export function checkReference(file: string, source: Model): void {
  const why = whyNotScored(source) === undefined ? whyTooLossy(source) : undefined;
  if (why !== undefined) throw new FaultError(scoreFaults.lossySource, { file, why });
}

/** What a GGUF is, if it is one of the files that accompany text models; else undefined. */
export function companionKind(parts: readonly GgufPart[]): string | undefined {
  const values = byKey(parts.flatMap(({ gguf }) => gguf.metadata));
  const [type, architecture] = ['type', 'architecture'].map((key) =>
    String(values.get(`general.${key}`)?.value),
  );
  const names = parts.flatMap(({ gguf }) => gguf.tensors.map(({ name }) => name));
  const has = (part: string): boolean => names.some((name) => name.includes(part));
  if (type === 'imatrix' || has('.in_sum2')) return 'an importance matrix';
  if (type === 'adapter') return 'an adapter';
  if (architecture === 'clip') return 'an mmproj file';
  const isWhole = parts.length === (parts[0]?.gguf.split?.parts ?? 1);
  const isHead =
    architecture?.endsWith('-assistant') || (isWhole && has('.nextn.') && !has('blk.0.'));
  return isHead ? 'an MTP head' : undefined;
}

/** A file may have fewer layers. @throws FaultError QD-5312 */
export function checkSameModel(file: string, model: Model, source: Model): void {
  const [found, wanted] = [embeddingOf(model), embeddingOf(source)];
  if (found !== wanted) {
    const why = `its embedding is ${found}, that of SOURCE ${wanted}`;
    throw new FaultError(scoreFaults.otherModel, { file, why });
  }
  const [own, tokens] = [tokensOf(model), tokensOf(source)];
  const others = tokens.filter((token, id) => token !== own[id]).length;
  if (others > OTHER_TOKENS_SHARE_MAX * tokens.length) {
    const why = `${others} of ${tokens.length} tokens differ`;
    throw new FaultError(scoreFaults.otherModel, { file, why });
  }
}

function embeddingOf({ tensors }: Model): string {
  return tensors.find(({ name }) => name === 'token_embd.weight')?.shape.join(' × ') ?? 'missing';
}

function tokensOf(model: Model): readonly unknown[] {
  const tokens = metadataOf(model, 'tokenizer.ggml.tokens');
  return tokens?.type === 'array' ? [...tokens.value] : [];
}

function metadataOf(
  { general, parameters, vocabulary }: Model,
  name: string,
): MetadataValue | undefined {
  return [...general, ...parameters, ...vocabulary].find(({ key }) => key === name)?.value;
}
