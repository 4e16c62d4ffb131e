/** Applies the settings and added words of an embedder. */

import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import { familyOf, familyOfGguf, isEncoderOnly } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { withAttentionMask } from '../../core/models/metadata/attention-mask.ts';
import { checkPooling, findPooling } from '../../core/models/metadata/pooling.ts';
import { correctAddedWords } from '../../core/models/vocabulary/added-words.ts';

/** @throws FaultError QD-2206, QD-2307 */
export function correctEmbedder(model: Model, checkpoint: Checkpoint): Model {
  const pooling = findPooling(checkpoint.modules);
  if (pooling !== undefined) checkPooling(pooling);
  const masked = withAttentionMask(model, checkpoint, familyOf(checkpoint));
  return isEncoderOnly(model.shape) ? correctAddedWords(masked, checkpoint) : masked;
}

/** Marks a GGUF that quantd would otherwise calibrate and score with the wrong attention mask. */
export function markBidirectionalGguf(model: Model): Model {
  const causal = model.general.find(
    ({ key }) => key === `${model.shape.architecture}.attention.causal`,
  );
  const isBidirectional = causal?.value.value === false && familyOfGguf(model) !== undefined;
  return isBidirectional ? { ...model, isBidirectionalDecoder: true } : model;
}
