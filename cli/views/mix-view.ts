/** What the search for a mix has found, as text. */

import type { EventOf } from '../../proto/events/events.ts';
import { bytesText } from '../../proto/sizes.ts';

export function renderMix(mix: EventOf<'mix'>): string[] {
  return [
    `mix      ${mix.name} · ${bytesText(mix.bytes)} of ${bytesText(mix.bytesAsked)}`,
    ...(mix.recipe === undefined ? [] : [`recipe   ${mix.recipe}`]),
  ];
}
