/**
 * Builds the `template` and `params` files, which a hub serves to Ollama with a model.
 *
 *   what the model's chat template makes of PROBE + its sampling keys ──▶ ollamaFiles ──▶ two texts
 *
 * The hub has templates of its own for other families, with their tools, and ours would replace them. For
 * Gemma 4 it has none.
 */

import type { KeyValue } from '../../gguf/metadata.ts';

export const OLLAMA_FILES = ['params', 'template'] as const;

export const PROBE = [
  { role: 'system', content: 'S' },
  { role: 'user', content: 'Q' },
  { role: 'assistant', content: 'A' },
  { role: 'user', content: 'R' },
] as const;

const END = '<turn|>';
const turn = (role: string, content: string): string => `<|turn>${role}\n${content}${END}\n`;
// The larger models get an empty thinking block.
const OPENINGS = ['<|turn>model\n', '<|turn>model\n<|channel>thought\n<channel|>'];

/** Ollama's names for `general.sampling.*`. */
const parameterNames = { temp: 'temperature', top_k: 'top_k', top_p: 'top_p', min_p: 'min_p' };

/**
 * Undefined unless the model's own template writes conversations as Gemma 4 does.
 * @param prompt PROBE, with the start of the answer
 */
export function ollamaFiles(
  prompt: string,
  general: readonly KeyValue[],
): Record<(typeof OLLAMA_FILES)[number], string> | undefined {
  const turns = PROBE.map(({ role, content }) => turn(role.replace('assistant', 'model'), content));
  // Ollama adds the first token itself.
  const opening = OPENINGS.find((each) => prompt === `<bos>${turns.join('')}${each}`);
  if (opening === undefined) return undefined;
  const role = '{{ if eq .Role "assistant" }}model{{ else }}{{ .Role }}{{ end }}';
  const sampling = Object.entries(parameterNames).flatMap(([name, theirs]) => {
    const value = general.find(({ key }) => key === `general.sampling.${name}`)?.value.value;
    // A GGUF has them in binary32.
    return typeof value === 'number' ? [[theirs, Number(value.toPrecision(6))]] : [];
  });
  return {
    params: `${JSON.stringify({ ...Object.fromEntries(sampling), stop: [END] }, undefined, 1)}\n`,
    template: `{{ range .Messages }}${turn(role, '{{ .Content }}')}{{ end }}${opening}`,
  };
}
