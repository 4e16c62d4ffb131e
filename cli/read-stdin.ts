/** Reads standard input as text, whatever program wrote it. PowerShell 5 writes UTF-16. */

import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { decodeLeniently } from '../proto/encoding/decode-text.ts';

export async function readInput(): Promise<string> {
  return decodeLeniently(await buffer(process.stdin));
}

// A paste arrives at once, with all its line breaks.
const PASTE_MS = 200;

/**
 * Reads a paste at a terminal, which sends no EOF: it is over when nothing follows its first full line. The
 * terminal would hold back a last line without a line break, so its keys are read one by one.
 */
export function readPasted(
  question: string,
  input: Readable = process.stdin,
  output: Writable = process.stderr,
): Promise<string> {
  const reader = createInterface({ input, output, prompt: question, terminal: true });
  reader.prompt();
  const lines: string[] = [];
  return new Promise((resolve) => {
    let timer: NodeJS.Timeout | undefined;
    const wait = (): void => {
      clearTimeout(timer);
      if (lines.join('').trim() !== '') timer = setTimeout(() => reader.close(), PASTE_MS);
    };
    reader.on('line', (line) => lines.push(line));
    input.on('data', wait);
    reader.once('SIGINT', () => {
      reader.close();
      process.kill(process.pid, 'SIGINT');
    });
    reader.once('close', () => {
      clearTimeout(timer);
      input.off('data', wait);
      if (reader.line !== '') output.write('\n');
      resolve([...lines, reader.line].join('\n'));
    });
  });
}
