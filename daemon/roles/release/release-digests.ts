/** Digests what the tensors and scores of a whole release are computed from, for its lockfile. */

import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { vocabularyOf } from '../../core/calibration/vocabulary.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { isScoredAsBest } from '../../core/release/lock.ts';
import { isMeasured } from '../../core/release/update/same-measurement.ts';
import { IMPROVED_SCORE, PLAIN_SCORE, scoredChunks } from '../../core/score/score-settings.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { digestForward, digestTensorSources, digestValues } from '../runs/tensor-inputs.ts';
import { openText } from '../score/score-files.ts';

export type ReleaseDigests = NonNullable<PureLock['inputs']>;

/**
 * @param described with the tokenizer keys that the measurements take
 * @param files the SHA-256 of each file with weights
 */
export async function digestRelease(
  lock: Pick<PureLock, 'options' | 'calibration' | 'outputs'>,
  described: DescribedSource,
  files: ReadonlyMap<string, string>,
  ports: RunPorts,
  signal: AbortSignal,
): Promise<ReleaseDigests> {
  const { model, whole, encoders } = described;
  const ofEncoders =
    encoders && digestTensorSources(described, encoders.model.tensors, files, ports);
  const digests = {
    ...digestTensorSources(described, model.tensors, files, ports),
    encoders: ofEncoders?.layout,
  };
  if (!isMeasured(lock)) return digests;
  const measured = {
    ...digests,
    forward: digestForward(described, ports),
    vocabulary: digestValues(vocabularyOf(whole), files, ports),
  };
  if (!lock.outputs.some(({ score }) => score !== undefined)) return measured;
  const scoring = isScoredAsBest(lock) ? IMPROVED_SCORE : PLAIN_SCORE;
  const { scoreChunks } = lock.options;
  const text = {
    isHuman: scoring.isHuman,
    chunks: scoreChunks && scoredChunks(scoring, scoreChunks),
  };
  const { calibration } = await openText(
    text,
    whole,
    { ...ports, network: ports.network() },
    signal,
  );
  return { ...measured, score: runId(ports.sha256, [calibration.digest]) };
}
