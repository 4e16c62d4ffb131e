/** What the search for a mix has found, as text. */

import type { EventOf } from '../../proto/events/events.ts';
import { bytesText } from '../../proto/sizes.ts';

export function renderMix(mix: EventOf<'mix'>): string[] {
  return [
    `mix      ${mix.name} · ${bytesText(mix.bytes)} of ${bytesText(mix.bytesAsked)}`,
    ...(mix.recipe === undefined ? [] : [`recipe   ${mix.recipe}`]),
  ];
}

export function renderUnmeasured({ names, commands }: EventOf<'unmeasured'>): string[] {
  return [
    `warning  ${names.join(', ')} ${names.length === 1 ? 'was' : 'were'} not measured: a fixed table chose the types`,
    'measure  with a text of at least 4096 tokens in text.txt; less "Mean KLD" is better:',
    ...commands.map((command) => `         ${command}`),
  ];
}
