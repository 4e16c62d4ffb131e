/** Formats the conversations of one file with the model's chat template, and reports what it could not format. */

import { FaultError } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { type ChatMessage, plainText } from '../../core/calibration/conversation.ts';
import { messageForms } from '../../core/calibration/message-forms.ts';
import {
  type OptionalPart,
  removeParts,
  type TemplateInput,
} from '../../core/calibration/optional-parts.ts';
import type { Sample } from '../../core/calibration/samples.ts';
import { type Label, plainTurns } from '../../core/calibration/text-blend.ts';
import type { ChatTemplate, JinjaDialect } from '../../ports/chat-template.ts';

type Messages = readonly ChatMessage[];
type SampleDetails = Pick<Sample, 'label' | 'variables' | 'simplify'>;
/** The text, or the template's refusal (QD-8433). */
type Rendering = string | FaultError;

export interface Formatted {
  readonly text: string;
  /** Whether the template made the text. */
  readonly isFramed: boolean;
}

export class ChatFormatter {
  readonly #openTemplate: () => ChatTemplate | undefined;
  readonly #printed = new Set<OptionalPart>();
  readonly #omitted = new Set<OptionalPart>();
  #whySimplified: string | undefined;
  #conversations = 0;
  #unframed = 0;
  #firstRefusal: FaultError | undefined;

  /** @param openTemplate is not called for a file without conversations */
  constructor(openTemplate: () => ChatTemplate | undefined) {
    this.#openTemplate = openTemplate;
  }

  /**
   * A sample with a label belongs to a blended text, which has to suit every model and so falls back to plain text.
   * @throws FaultError QD-8433 if the template rejects any other conversation
   */
  format(messages: Messages, sample: SampleDetails = {}): Formatted {
    const { label } = sample;
    this.#conversations++;
    const template = this.#openTemplate();
    if (template !== undefined) {
      const text = label
        ? renderBlended(template, messages, label)
        : this.#renderOwn(template, messages, sample);
      if (typeof text === 'string') return { text, isFramed: true };
      if (label === undefined) {
        const accepts = (probe: Messages): boolean => typeof render(template, probe) === 'string';
        const hint = text.detail.hint ?? findHint(messages, accepts);
        throw new FaultError(text.kind, { ...text.detail, hint });
      }
      this.#firstRefusal ??= text;
    }
    this.#unframed++;
    const turns = label ? plainTurns(messages, label.tools) : messages;
    return { text: plainText(turns), isFramed: false };
  }

  /** @param file what to call the text */
  notices(file: string): string[] {
    const omitted = [...this.#omitted].filter((part) => !this.#printed.has(part));
    const fallback = this.#firstRefusal
      ? `the chat template rejects ${this.#unframed} of ${this.#conversations} conversations in ${file}, so they are used as plain text (${this.#firstRefusal.detail.why})`
      : `the model has no chat template: only the message texts of ${file} are used`;
    return [
      this.#unframed > 0 && fallback,
      omitted.length > 0 && `the chat template leaves out the ${omitted.join(' and ')} of ${file}`,
      this.#whySimplified !== undefined &&
        `the chat template cannot format every field of ${file}, so only the plain messages of such rows are used (${this.#whySimplified})`,
    ].filter((text) => text !== false);
  }

  /** Falls back to the basic fields of a row if the template rejects the others. */
  #renderOwn(
    template: ChatTemplate,
    messages: Messages,
    { variables, simplify }: SampleDetails,
  ): Rendering {
    const text = render(template, messages, variables);
    if (typeof text !== 'string') {
      const basic = simplify?.();
      this.#whySimplified ??= text.detail.why;
      return typeof basic === 'object' ? render(template, basic) : text;
    }
    const omitted = this.#findOmitted(template, { messages, variables }, text);
    const restored = omitted.includes('tool calls')
      ? this.#restoreCalls(template, { messages, variables })
      : undefined;
    for (const part of omitted) if (part !== 'tool calls' || !restored) this.#omitted.add(part);
    return restored ?? text;
  }

  /** For a template that has omitted the tool calls: a text with them, if some form gives one. */
  #restoreCalls(
    template: ChatTemplate,
    { messages, variables }: TemplateInput,
  ): string | undefined {
    const attempt = (form: Messages) => render(template, form, variables);
    // DeepSeek's templates print the calls only of a message whose content is null.
    const nulled = messages.map((message) => ({ ...message, isNull: !message.content }));
    const text = attempt(nulled);
    if (typeof text === 'string' && text !== attempt(nulled.map(({ tool_calls, ...rest }) => rest)))
      return text;
    if (!messages.some(({ callText }) => callText)) return undefined;
    const spoken = attempt(
      messages.map(({ tool_calls, parts, callText, ...rest }) => ({
        ...rest,
        content: [rest.content, callText].filter(Boolean).join('\n'),
      })),
    );
    return typeof spoken === 'string' ? spoken : undefined;
  }

  /** The parts without which the text is the same. A part that the template has printed once is not tried again. */
  #findOmitted(template: ChatTemplate, input: TemplateInput, text: string): OptionalPart[] {
    return removeParts(input).flatMap(([part, { messages, variables }]) => {
      if (this.#printed.has(part)) return [];
      if (render(template, messages, variables) === text) return part;
      this.#printed.add(part);
      return [];
    });
  }
}

/** Renders the first form that the template accepts; otherwise returns its first refusal. */
function render(
  template: ChatTemplate,
  messages: Messages,
  variables?: TemplateInput['variables'],
  dialect: JinjaDialect = 'full',
): Rendering {
  // transformers defines these even without a value, and some templates tell the difference.
  const unset = dialect === 'full' && { tools: null, documents: null };
  let refusal: FaultError | undefined;
  for (const form of messageForms(messages)) {
    try {
      return template.render(form, { ...unset, ...variables }, dialect);
    } catch (error) {
      // A template that is too slow is still an error: the chunks must not depend on the machine.
      if (!(error instanceof FaultError) || error.kind !== handledFaults.refusedMessages)
        throw error;
      refusal ??= error;
    }
  }
  return refusal ?? new FaultError(handledFaults.refusedMessages);
}

/** Falls back to plain turns if the template rejects the conversation or omits its tool calls. */
function renderBlended(template: ChatTemplate, messages: Messages, { tools }: Label): Rendering {
  const text = render(template, messages, tools === undefined ? {} : { tools }, 'basic');
  const withoutCalls = messages.map(({ tool_calls, ...message }) => message);
  const isComplete =
    typeof text === 'string' &&
    (tools === undefined || text !== render(template, withoutCalls, {}, 'basic'));
  return isComplete ? text : render(template, plainTurns(messages, tools), {}, 'basic');
}

/** Finds out what the template objects to by giving it simpler conversations; undefined for the general hint. */
function findHint(messages: Messages, accepts: (probe: Messages) => boolean): string | undefined {
  const question = { role: 'user', content: 'Hello' };
  const answer = { role: 'assistant', content: 'Hello' };
  if (!accepts([question, answer])) return undefined;
  if (messages.some((message) => message.tool_calls && !accepts([question, message]))) {
    return 'write tool calls as the model card shows them, or remove the conversations that have them';
  }
  const alternating = messages.map(({ content }, index) => ({
    role: index % 2 === 0 ? 'user' : 'assistant',
    content,
  }));
  const hasOtherRoles = messages.some(({ role }, index) => role !== alternating[index]?.role);
  return hasOtherRoles && accepts(alternating)
    ? 'use the roles, and their order, that the model was trained on'
    : undefined;
}
