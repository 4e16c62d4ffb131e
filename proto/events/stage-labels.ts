/** The label of each stage, for the terminal and the dashboard. */

import type { StageName } from './events.ts';

const words: Readonly<Record<StageName, string>> = {
  fetch: 'fetching the source',
  fingerprint: 'hashing the source',
  measure: 'calibrating',
  search: 'searching for a mix',
  quantize: 'quantizing',
  stream: 'streaming the source',
  copy: 'copying',
  verify: 'reading back',
  collect: 'collecting outputs',
  publish: 'sending',
  digest: 'hashing tensors',
  score: 'scoring',
  tune: 'tuning',
  spot: 'recomputing',
  stopping: 'stopping',
};

export const isStageName = (stage: string): stage is StageName => Object.hasOwn(words, stage);

/** @param stage undefined or null before the first one */
export function stageLabels(stage: string | null | undefined): string {
  if (stage === undefined || stage === null) return 'preparing';
  return isStageName(stage) ? words[stage] : stage;
}

/** Whether the progress of a stage counts steps, not bytes. */
export const countsSteps = (stage: string | null): boolean =>
  stage === 'measure' || stage === 'search' || stage === 'score' || stage === 'tune';

/** The layers [from, to) of a pass, in which the model's head is one more layer. */
export function layersText(range: { from: number; to: number; hasHead?: boolean }): string {
  const { from, to, hasHead } = range;
  if (hasHead)
    return to - from === 1 ? 'the head' : `${layersText({ from, to: to - 1 })} and the head`;
  return to - from === 1 ? `layer ${from}` : `layers ${from} to ${to - 1}`;
}
