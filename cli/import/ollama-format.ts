/**
 * Chooses how Ollama formats chats, by comparing its prompts with those of the file's own template.
 *
 *   ChatFormat ──▶ candidates ──▶ the first with which Ollama renders the samples exactly
 */

import { FaultError } from '../../proto/fault.ts';
import { hintOf } from '../../proto/remedy.ts';
import type {
  ChatDelimiters,
  ChatFormat,
  GgufModelReport,
} from '../../proto/reports/gguf-model.ts';
import { importFaults } from './faults.ts';
import { type ModelSettings, type OllamaApi, OllamaError } from './ollama-api.ts';

const NEMOTRON = ['nemotron-3-nano', 'nemotron-3.5-nano'].map((name) => ({
  renderer: name,
  parser: name,
}));

/** Ollama's built-in formats, which unlike our template support tools and thinking. The older comes first. */
const renderers = new Map<string, readonly ModelSettings[]>([
  ['gemma4', ['gemma4-large', 'gemma4-small'].map((renderer) => ({ renderer, parser: 'gemma4' }))],
  ['qwen35', [{ renderer: 'qwen3.5', parser: 'qwen3.5' }]],
  ['qwen35moe', [{ renderer: 'qwen3.5', parser: 'qwen3.5' }]],
  [
    'qwen4exp',
    [
      { renderer: 'qwen3.8', parser: 'qwen3.5' },
      { renderer: 'qwen4', parser: 'qwen4' },
    ],
  ],
  ['muse-glimmer', ['glimmer', 'glimmer-1.5'].map((renderer) => ({ renderer, parser: 'glimmer' }))],
  ['nemotron_h', NEMOTRON],
  ['nemotron_h_moe', NEMOTRON],
]);

/** Ollama gives these a built-in format even if we name none, and that overrides any template. */
export function hasForcedFormat(architecture: string): boolean {
  return architecture === 'gemma4' || renderers.get(architecture) === NEMOTRON;
}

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

/** `unknown`: this version does not show its prompts. */
type Comparison = 'same' | 'same-without-thinking' | 'different' | 'unknown';

const DATE_PARTS =
  /\d+|\b(?:[AP]M|(?:Jan|Feb|Ma[ry]|Apr|Ju[nl]|Aug|Sep|Oct|Nov|Dec|Mon|Tue|Wed|Thu|Fri|Sat|Sun)[a-z]*)\b/g;

export async function comparePrompts(
  api: OllamaApi,
  name: string,
  { samples, bos, hasDate }: ChatFormat,
): Promise<Comparison> {
  // Ollama may be in another time zone, and a Go template has the date of its import.
  const mask = (text: string): string => (hasDate ? text.replace(DATE_PARTS, '#') : text);
  const compare = async (think?: false): Promise<Comparison> => {
    for (const { messages, prompt } of samples) {
      const theirs = await api.renderPrompt(name, messages, think);
      if (theirs === undefined) return 'unknown';
      if (![prompt, bos + prompt].map(mask).includes(mask(theirs))) return 'different';
    }
    return think === false ? 'same-without-thinking' : 'same';
  };
  // Ollama refuses a renderer that it lacks.
  const refused = (error: unknown): Comparison => {
    if (error instanceof OllamaError) return 'different';
    throw error;
  };
  const byDefault = await compare().catch(refused);
  return byDefault === 'different' ? await compare(false).catch(refused) : byDefault;
}

interface Candidate {
  readonly format: 'jinja' | 'renderer' | 'template';
  readonly settings: ModelSettings;
}

export interface ChosenFormat extends Candidate {
  readonly comparison: Comparison;
}

/**
 * Even an Ollama with Jinja often prefers a Go template that it has guessed, so every candidate is compared.
 * @throws FaultError if none gives the template's prompts
 */
export async function chooseFormat(
  { architecture, chat, templateError }: GgufModelReport,
  hasJinja: boolean,
  tryFormat: (settings: ModelSettings) => Promise<Comparison>,
): Promise<ChosenFormat> {
  const isForced = hasForcedFormat(architecture);
  const mayUseJinja = hasJinja && !isForced;
  const refuse = (why: string): never => {
    const upgrade = `try Ollama 0.30 or newer, or ${hintOf(importFaults.noChatFormat)}`;
    throw new FaultError(importFaults.noChatFormat, {
      why,
      hint: hasJinja || isForced ? undefined : upgrade,
    });
  };
  if (chat === undefined) {
    if (!mayUseJinja)
      return refuse(`quantd cannot run the template to translate it: ${templateError}`);
    return { format: 'jinja', settings: {}, comparison: await tryFormat({}) };
  }
  for (const candidate of listCandidates(architecture, chat, mayUseJinja)) {
    const comparison = await tryFormat(candidate.settings);
    // Only our own template is known to be right without a comparison.
    const isTrusted = comparison === 'unknown' && candidate.format === 'template' && !isForced;
    if (comparison.startsWith('same') || isTrusted) return { ...candidate, comparison };
  }
  return refuse(
    chat.delimiters === undefined
      ? 'it writes other prompts, and the template is too complex to translate'
      : `it insists on its own format for ${architecture}, which writes other prompts`,
  );
}

function* listCandidates(
  architecture: string,
  { delimiters, stops, hasNewerFormat }: ChatFormat,
  mayUseJinja: boolean,
): Generator<Candidate> {
  const parameters = { stop: stops };
  // A template or a parser would turn Jinja off.
  if (mayUseJinja) yield { format: 'jinja', settings: { parameters } };
  const builtIn = renderers.get(architecture) ?? [];
  // Ollama knows Cascade 3, which differs only in tool results, by its template, unless we name a format.
  if (builtIn === NEMOTRON && !hasNewerFormat)
    yield { format: 'renderer', settings: { parameters } };
  // The two formats of an architecture may agree on plain chats, so the likelier one is tried first.
  for (const renderer of hasNewerFormat ? builtIn.toReversed() : builtIn)
    yield { format: 'renderer', settings: { ...renderer, parameters } };
  if (delimiters)
    yield { format: 'template', settings: { template: goTemplate(delimiters), parameters } };
}
