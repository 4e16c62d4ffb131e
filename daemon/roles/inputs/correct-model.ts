/**
 * Corrects the keys with which llama.cpp would not run a checkpoint as transformers does, and finds what no key can correct.
 *
 *   the model as llama.cpp's converter describes it ──▶ correctModel ──▶ Model + notices
 */

import type { Notice } from '../../../proto/events/notices.ts';
import { findPurposeDefects } from '../../core/advice/embedder-defects.ts';
import { listPurposeNotices } from '../../core/advice/embedder-limits.ts';
import { templateOf } from '../../core/calibration/vocabulary.ts';
import { correctEndTokens, type Render } from '../../core/chat/end-tokens.ts';
import { checkTokenRows } from '../../core/chat/token-rows.ts';
import type { Checkpoint } from '../../core/checkpoint/checkpoint.ts';
import { correctContextLength } from '../../core/models/context-length.ts';
import { isEncoderOnly } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { generatesText, type Known } from '../../core/models/metadata/model-task.ts';
import { withPhi3Name } from '../../core/models/metadata/phi3-name.ts';
import { correctEmbedder } from './correct-embedder.ts';
import type { CalibrationPorts } from './open-calibration.ts';

type TemplatePorts = Pick<CalibrationPorts, 'openTemplate'>;

interface Corrected {
  readonly model: Model;
  readonly notices: readonly Notice[];
}

/** @throws FaultError QD-2206, QD-2307 */
export function correctModel(
  described: Model,
  checkpoint: Checkpoint,
  known: Known,
  ports: TemplatePorts,
): Corrected {
  const named = withPhi3Name(correctEmbedder(described, checkpoint), checkpoint);
  const limited = correctContextLength(named, checkpoint);
  const { model, notices } =
    isCausal(named) && generatesText(checkpoint, known)
      ? correctChat(limited.model, checkpoint, ports)
      : { model: limited.model, notices: checkTokenRows(checkpoint, undefined) };
  return {
    model,
    notices: [
      ...limited.notices,
      ...notices,
      ...findPurposeDefects(model, checkpoint, known),
      ...listPurposeNotices(model, checkpoint),
    ],
  };
}

export function isCausal({ shape, isBidirectionalDecoder }: Model): boolean {
  return !isEncoderOnly(shape) && !isBidirectionalDecoder;
}

function correctChat(model: Model, checkpoint: Checkpoint, ports: TemplatePorts): Corrected {
  const { chatTemplate, namedTexts } = templateOf(model);
  const open = (template: string) => ports.openTemplate(template, { namedTexts });
  const render: Render | undefined =
    chatTemplate === undefined ? undefined : (messages) => open(chatTemplate).render(messages);
  const ended = correctEndTokens(model, checkpoint, render);
  return {
    model: ended.model,
    notices: [...checkTokenRows(checkpoint, render), ...ended.notices],
  };
}
