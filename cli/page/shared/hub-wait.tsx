/** Says that a command waits for the hub. */

import { Spinner } from './icon.tsx';
import type { Output } from './requests.tsx';
import { toSentence } from './sentences.ts';

/** Why one of the commands waits, while it does. */
export function findHubWait(...outputs: (Output | undefined)[]): string | undefined {
  const last = outputs
    .flatMap((output) => (output?.isOver === false ? output.lines : []))
    .filter((line) => line.type === 'notice')
    .findLast(({ kind }) => kind === 'outage' || kind === 'recovery');
  return last?.kind === 'outage' ? last.text : undefined;
}

export function HubWait({ text }: { text: string | undefined }) {
  if (text === undefined) return null;
  return (
    <p class="caveat">
      <Spinner /> {toSentence(text)}
    </p>
  );
}
