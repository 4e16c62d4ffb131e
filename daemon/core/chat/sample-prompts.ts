/**
 * Renders a few short conversations, by which a chat template is judged and compared.
 *
 *   template + conversation ──▶ renderPrompt ──▶ a prompt, or a refusal  (read next: check-template.ts)
 */

import { FaultError } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import type { ChatMessage } from '../calibration/conversation.ts';
import { messageForms, type TemplateMessage } from '../calibration/message-forms.ts';

type Variables = Readonly<Record<string, unknown>>;

export interface Template {
  /** @throws FaultError QD-8433 if the template refuses the messages, another if it exceeds a limit */
  render(messages: readonly TemplateMessage[], variables: Variables): string;
  whyLlamaRefuses(): string | undefined;
}

/** @throws FaultError if the text is not a template */
export type OpenTemplate = (
  text: string,
  options: { readonly namedTexts: Readonly<Record<string, string>> },
) => Template;

export interface Sample {
  readonly messages: readonly ChatMessage[];
  readonly variables?: Variables;
}

// No template contains these words.
const QUESTION = 'QuantdQuestion';
const system = { role: 'system', content: 'QuantdSystem' };
const earlier = { role: 'user', content: 'QuantdEarlier' };
const question = { role: 'user', content: QUESTION };
const answer = { role: 'assistant', content: 'QuantdAnswer' };

const parameters = {
  type: 'object',
  properties: { city: { type: 'string', description: 'QuantdParameter' } },
  required: ['city'],
};
const tools = [
  { type: 'function', function: { name: 'weather', description: 'QuantdTool', parameters } },
];
// Mistral's templates need ids of nine characters.
const id = 'call00001';
const call = {
  role: 'assistant',
  content: '',
  tool_calls: [
    { id, type: 'function', function: { name: 'weather', arguments: { city: 'Oslo' } } },
  ],
};
const result = { role: 'tool', name: 'weather', tool_call_id: id, content: 'QuantdResult' };

/** Each ends with the user's question. */
export const CHATS: readonly Sample[] = [
  { messages: [question] },
  { messages: [system, question] },
  { messages: [earlier, answer, question] },
];

export const CHATS_WITH_TOOLS: readonly Sample[] = CHATS.map(({ messages }) => ({
  messages,
  variables: { tools },
}));

/** These reach the other branches of a template. */
const FURTHER_SAMPLES: readonly Sample[] = [
  { messages: [question, answer], variables: { add_generation_prompt: false } },
  { messages: [question, call, result], variables: { tools } },
  { messages: [earlier, { ...answer, content: '<think>\nQuantd\n</think>\n\nQuantd' }, question] },
  { messages: [earlier, { ...answer, reasoning_content: 'QuantdReasoning' }, question] },
  { messages: [question], variables: { enable_thinking: true } },
  { messages: [question], variables: { enable_thinking: false } },
];

/** A template may change the case of a message. */
export function hasQuestion(prompt: string): boolean {
  return prompt.toLowerCase().includes(QUESTION.toLowerCase());
}

/**
 * Like llama.cpp, it gives the content in parts to a template that does not print a string.
 * @returns the prompt, or the template's refusal
 * @throws FaultError if the template exceeds a limit
 */
export function renderPrompt(template: Template, sample: Sample): string | FaultError {
  const variables = { add_generation_prompt: true, tools: null, documents: null };
  const results: (string | FaultError)[] = [];
  for (const messages of messageForms(sample.messages)) {
    try {
      const prompt = template.render(messages, { ...variables, ...sample.variables });
      if (hasQuestion(prompt)) return prompt;
      results.push(prompt);
    } catch (error) {
      if (!(error instanceof FaultError) || error.kind !== handledFaults.refusedMessages)
        throw error;
      results.push(error);
    }
  }
  return results.find((each) => typeof each === 'string') ?? results[0] ?? '';
}

/** Whether two templates give the same prompts, and refuse the same conversations. */
export function giveSamePrompts(one: string, other: string, open: OpenTemplate): boolean {
  if (one === other) return true;
  const names = ['bos', 'eos', 'unk', 'pad', 'sep'].map((name) => `${name}_token`);
  const namedTexts = Object.fromEntries(names.map((name) => [name, `<${name}>`]));
  const listPrompts = (text: string): (string | undefined)[] => {
    const template = open(text, { namedTexts });
    return [...CHATS, ...CHATS_WITH_TOOLS, ...FURTHER_SAMPLES]
      .map((sample) => renderPrompt(template, sample))
      .map((prompt) => (typeof prompt === 'string' ? prompt : undefined));
  };
  try {
    const [ours, theirs] = [listPrompts(one), listPrompts(other)];
    return ours.some(Boolean) && ours.every((prompt, at) => prompt === theirs[at]);
  } catch (error) {
    if (error instanceof FaultError) return false;
    throw error;
  }
}
