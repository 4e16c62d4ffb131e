/** Formats the conversations of one file with the model's chat template, and reports what it could not format. */

import {
  type Correction,
  type Corrections,
  uncorrectedNotice,
} from '../../../proto/corrections.ts';
import { FaultError } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { type ChatMessage, plainText } from '../../core/calibration/conversation.ts';
import { basicForm, messageForms } from '../../core/calibration/message-forms.ts';
import { type Label, plainTurns } from '../../core/calibration/text-blend.ts';
import type { ChatTemplate } from '../../ports/index.ts';

type Messages = readonly ChatMessage[];
/** The text, or the template's refusal (QD-8433). */
type Rendering = string | FaultError;

export interface Formatted {
  readonly text: string;
  /** Whether the template made the text. */
  readonly isFramed: boolean;
}

const TEMPLATE_CORRECTIONS = ['template-date', 'template-inputs'] as const;

export class ChatFormatter {
  readonly #openTemplate: () => ChatTemplate | undefined;
  readonly #corrections: Corrections;
  /** The missing corrections that would have changed a text. */
  readonly #uncorrected = new Set<Correction>();
  #conversations = 0;
  #unframed = 0;
  #firstRefusal: FaultError | undefined;

  /** @param openTemplate is not called for a file without conversations */
  constructor(openTemplate: () => ChatTemplate | undefined, corrections: Corrections) {
    this.#openTemplate = openTemplate;
    this.#corrections = corrections;
  }

  /**
   * @param label of a sample of a blended text, which has to suit every model and so falls back to plain text
   * @throws FaultError QD-8433 if the template rejects any other conversation
   */
  format(messages: Messages, label?: Label): Formatted {
    this.#conversations++;
    const template = this.#openTemplate();
    if (template !== undefined) {
      const text = this.#render(template, messages, label);
      if (typeof text === 'string') return { text, isFramed: true };
      if (label === undefined) {
        const accepts = (probe: Messages): boolean =>
          typeof render(template, this.#corrections, probe) === 'string';
        throw new FaultError(text.kind, { ...text.detail, hint: findHint(messages, accepts) });
      }
      this.#firstRefusal ??= text;
    }
    this.#unframed++;
    const turns = label ? plainTurns(messages, label.tools) : messages;
    return { text: plainText(turns), isFramed: false };
  }

  /** @param file what to call the text */
  notices(file: string): string[] {
    const uncorrected = [...this.#uncorrected].map(uncorrectedNotice);
    if (this.#unframed === 0) return uncorrected;
    const fallback = this.#firstRefusal
      ? `the chat template rejects ${this.#unframed} of ${this.#conversations} conversations in ${file}, so they are used as plain text (${this.#firstRefusal.detail.why})`
      : `the model has no chat template: only the message texts of ${file} are used`;
    return [fallback, ...uncorrected];
  }

  #render(template: ChatTemplate, messages: Messages, label: Label | undefined): Rendering {
    const renderWith = (corrections: Corrections): Rendering =>
      label
        ? renderBlended(template, corrections, messages, label)
        : render(template, corrections, messages);
    const text = renderWith(this.#corrections);
    for (const name of TEMPLATE_CORRECTIONS) {
      if (this.#corrections.has(name) || this.#uncorrected.has(name)) continue;
      const corrected = renderWith(new Set([...this.#corrections, name]));
      if (typeof corrected === 'string' && corrected !== text) this.#uncorrected.add(name);
    }
    return text;
  }
}

/** Renders the first form that the template accepts; otherwise returns its first refusal. */
function render(
  template: ChatTemplate,
  corrections: Corrections,
  messages: Messages,
  tools?: unknown,
): Rendering {
  const forms = corrections.has('template-inputs') ? messageForms(messages) : [basicForm(messages)];
  let refusal: FaultError | undefined;
  for (const form of forms) {
    try {
      return template.render(form, tools, corrections);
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
function renderBlended(
  template: ChatTemplate,
  corrections: Corrections,
  messages: Messages,
  { tools }: Label,
): Rendering {
  const text = render(template, corrections, messages, tools);
  const withoutCalls = messages.map(({ tool_calls, ...message }) => message);
  const isComplete =
    typeof text === 'string' &&
    (tools === undefined || text !== render(template, corrections, withoutCalls));
  return isComplete ? text : render(template, corrections, plainTurns(messages, tools));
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
