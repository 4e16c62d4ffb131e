/**
 * Chooses how Ollama formats chats, by comparing its prompts with those of the file's own template.
 *
 *   ChatFormat ──▶ candidates ──▶ the first with which Ollama renders the samples exactly
 */

import { FaultError } from '../../proto/fault.ts';
import type { ChatDelimiters, ChatFormat } from '../../proto/reports/gguf-model.ts';
import { importFaults } from './faults.ts';
import { type ModelSettings, type OllamaApi, OllamaError } from './ollama-api.ts';

/** Ollama's built-in formats, which unlike our template support tools and thinking. */
const renderers = new Map<string, readonly ModelSettings[]>([
  ['gemma4', ['gemma4-large', 'gemma4-small'].map((renderer) => ({ renderer, parser: 'gemma4' }))],
  ['qwen35', [{ renderer: 'qwen3.5', parser: 'qwen3.5' }]],
  ['qwen35moe', [{ renderer: 'qwen3.5', parser: 'qwen3.5' }]],
]);

/** A Go template that writes these delimiters. They are string constants in it, so they cannot become code. */
export function goTemplate(delimiters: ChatDelimiters): string {
  const text = (name: keyof ChatDelimiters): string => `{{ ${JSON.stringify(delimiters[name])} }}`;
  return [
    '{{- range $i, $_ := .Messages }}',
    '{{- $last := eq (len (slice $.Messages $i)) 1 }}',
    `{{- if eq $i 0 }}{{ if eq .Role "system" }}${text('beforeSystem')}{{ else }}${text('beforeUser')}{{ end }}{{ end }}`,
    '{{- .Content }}',
    `{{- if eq .Role "system" }}${text('systemToUser')}`,
    `{{- else if eq .Role "assistant" }}{{ if not $last }}${text('assistantToUser')}{{ end }}`,
    `{{- else if $last }}${text('generationPrompt')}`,
    `{{- else }}${text('userToAssistant')}`,
    '{{- end }}',
    '{{- end }}',
  ].join('\n');
}

/** `unknown`: this version does not show its prompts. `bare`: they are the messages alone. */
type Comparison = 'same' | 'same-if-thinking' | 'different' | 'bare' | 'unknown';

export async function comparePrompts(
  api: OllamaApi,
  name: string,
  { samples, bos }: ChatFormat,
): Promise<Comparison> {
  const compare = async (think: boolean): Promise<Comparison> => {
    for (const { messages, prompt } of samples) {
      const theirs = await api.renderPrompt(name, messages, think);
      if (theirs === undefined) return 'unknown';
      if (theirs === prompt || theirs === bos + prompt) continue;
      return theirs === messages.map(({ content }) => content).join('') ? 'bare' : 'different';
    }
    return think ? 'same-if-thinking' : 'same';
  };
  // Ollama refuses a renderer that it lacks, and thinking where the format has none.
  const refused = (error: unknown): Comparison => {
    if (error instanceof OllamaError) return 'different';
    throw error;
  };
  const plain = await compare(false).catch(refused);
  return plain === 'different' ? await compare(true).catch(refused) : plain;
}

/** For an Ollama without Jinja. Its own guess is often wrong, or lacks the default system prompt. */
export async function chooseFormat(
  architecture: string,
  { delimiters, stops }: ChatFormat,
  tryFormat: (settings: ModelSettings) => Promise<Comparison>,
): Promise<'renderer' | 'template'> {
  const parameters = { stop: stops };
  for (const renderer of renderers.get(architecture) ?? []) {
    if ((await tryFormat({ ...renderer, parameters })).startsWith('same')) return 'renderer';
  }
  if (delimiters === undefined) {
    const why = 'the template does more than put fixed text between messages';
    throw new FaultError(importFaults.noChatFormat, { why });
  }
  const comparison = await tryFormat({ template: goTemplate(delimiters), parameters });
  if (comparison === 'same' || comparison === 'unknown') return 'template';
  const why = `it insists on its own format for ${architecture}, which writes other prompts`;
  throw new FaultError(importFaults.noChatFormat, { why });
}
