/** Lists the prompts of an embedder, since no GGUF records them. */

import { codeBlock, codeText, printableLines } from '../../../../proto/encoding/escape.ts';
import type { SentenceSettings } from '../../checkpoint/sentence-settings.ts';

export function promptsSection(settings: SentenceSettings | undefined): string {
  if (settings === undefined) return '';
  const { prompts, defaultPrompt } = settings;
  const lines = [...prompts].map(([name, text]) =>
    printableLines(`${JSON.stringify(name)}: ${JSON.stringify(text)}`),
  );
  const listed = [
    'The model expects one of these prompts in front of each text. llama.cpp and Ollama do not add them, so your program must:',
    codeBlock('text', lines),
  ];
  return [
    '## Prompts',
    ...(lines.length > 0
      ? listed
      : [
          "The model's settings list no prompts. If its original card names any, your program must add them.",
        ]),
    defaultPrompt !== undefined && `The default is ${codeText(defaultPrompt)}.`,
  ]
    .filter((text) => text !== false)
    .join('\n\n');
}
