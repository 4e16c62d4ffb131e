/** Applies the settings and added words of an embedder, unless the run keeps the results of an earlier version. */

import { type Corrections, uncorrectedNotice } from '../../../proto/corrections.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import { NewRefusal } from '../../core/lora/faults.ts';
import { familyOf, familyOfGguf, isEncoderOnly } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { withAttentionMask } from '../../core/models/metadata/attention-mask.ts';
import { checkPooling, findPooling } from '../../core/models/metadata/pooling.ts';
import { correctAddedWords } from '../../core/models/vocabulary/added-words.ts';

interface Corrected {
  readonly model: Model;
  readonly notices: readonly string[];
}

/** @throws NewRefusal QD-2206, QD-2307 */
export function correctEmbedder(
  model: Model,
  checkpoint: Checkpoint,
  corrections: Corrections,
): Corrected {
  const settings = applySettings(model, checkpoint, corrections);
  if (!isEncoderOnly(model.shape)) return settings;
  const words = correctAddedWords(settings.model, checkpoint, corrections);
  return { model: words.model, notices: [...settings.notices, ...words.notices] };
}

function applySettings(model: Model, checkpoint: Checkpoint, corrections: Corrections): Corrected {
  const isApplied = corrections.has('embedder-settings');
  try {
    const pooling = findPooling(checkpoint.modules);
    if (pooling !== undefined) checkPooling(pooling);
    const masked = withAttentionMask(model, checkpoint, familyOf(checkpoint));
    if (isApplied || masked === model) return { model: masked, notices: [] };
  } catch (error) {
    if (isApplied || !(error instanceof FaultError)) throw NewRefusal.from(error);
  }
  return { model, notices: [uncorrectedNotice('embedder-settings')] };
}

/** Marks a GGUF that quantd would otherwise calibrate and score with the wrong attention mask. */
export function markBidirectionalGguf(model: Model, corrections: Corrections): Model {
  const causal = model.general.find(
    ({ key }) => key === `${model.shape.architecture}.attention.causal`,
  );
  const isBidirectional = causal?.value.value === false && familyOfGguf(model) !== undefined;
  return isBidirectional && corrections.has('embedder-settings')
    ? { ...model, isBidirectionalDecoder: true }
    : model;
}
