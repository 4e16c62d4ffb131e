/** The progress and the result of a tuning. */

import type { EventOf } from '../../proto/events/events.ts';

const divergenceText = (kld: number): string => kld.toPrecision(4);

export function renderHeldOut({ step, steps, kld }: EventOf<'held-out'>): string[] {
  return [`step     ${step} of ${steps} · KL divergence ${divergenceText(kld)} on held-out text`];
}

export function renderTuned({ steps, tuned, path }: EventOf<'tuned'>): string[] {
  if (tuned === undefined) {
    return [`no gain  ${steps} steps did not improve the file, so none was written: use the input`];
  }
  const [value, error] = [tuned.gain.value, tuned.gain.error].map((each) =>
    (100 * each).toFixed(1),
  );
  return [`gain     ${value} ± ${error} % less KL divergence on held-out text`, `use      ${path}`];
}
