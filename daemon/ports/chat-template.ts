/** The port of chat templates. */

/**
 * `basic` lacks some of Python's filters, and its ways to print tools and line breaks. The texts that come with quantd are rendered in it,
 * because matrices and scores depend on their tokens.
 */
export type JinjaDialect = 'basic' | 'full';

/** Formats conversations as the model was trained on them. */
export interface ChatTemplate {
  /** Undefined if llama.cpp can parse the template too. @throws FaultError if that takes too long to find out */
  whyLlamaRefuses(): string | undefined;
  /** @throws FaultError if the template refuses the messages, or takes too much time or memory */
  render(
    messages: readonly { readonly role: string; readonly content: unknown }[],
    variables?: Readonly<Record<string, unknown>>,
    dialect?: JinjaDialect,
  ): string;
}
