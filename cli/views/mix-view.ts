/** What the search for a mix has found, as text. */

import type { EventOf } from '../../proto/events/events.ts';
import { bytesText } from '../format.ts';

export function renderMix(mix: EventOf<'mix'>): string[] {
  const finalists = mix.finalists.flatMap(({ way, kld, isEstimate }, index) => {
    if (kld === undefined || isEstimate) return [];
    const figure = `${kld.value.toPrecision(3)} ± ${kld.error.toPrecision(2)}`;
    return `  ${way === mix.way ? '>' : ' '} candidate ${index + 1}: KL divergence ${figure} on calibration text`;
  });
  return [
    `mix      ${mix.name} · ${bytesText(mix.bytes)} of ${bytesText(mix.bytesAsked)}`,
    ...finalists,
    ...(mix.recipe === undefined ? [] : [`recipe   ${mix.recipe}`]),
  ];
}
