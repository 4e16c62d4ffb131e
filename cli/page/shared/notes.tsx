/** Lists the notes of a command. Those that advise an option are kept apart, for people who use a terminal too. */

import { isForTerminal, toSentence } from './sentences.ts';

export function Notes({ label, texts }: { label: string; texts: readonly string[] }) {
  const plain = texts.filter((text) => !isForTerminal(text));
  const others = texts.filter(isForTerminal);
  return (
    <>
      {plain.length > 0 && (
        <ul class="notices" aria-label={label}>
          {plain.map((text) => (
            <li key={text}>{toSentence(text)}</li>
          ))}
        </ul>
      )}
      {others.length > 0 && (
        <details class="notices">
          <summary>Notes for the terminal</summary>
          {others.map((text) => (
            <p key={text}>
              <code>{text}</code>
            </p>
          ))}
        </details>
      )}
    </>
  );
}
