/** Lists the notes of a command. */

import { toSentence } from './sentences.ts';

export function Notes({ label, texts }: { label: string; texts: readonly string[] }) {
  if (texts.length === 0) return null;
  return (
    <ul class="notices" aria-label={label}>
      {texts.map((text) => (
        <li key={text}>{toSentence(text)}</li>
      ))}
    </ul>
  );
}
