/** The port of chat templates. */

import type { Corrections } from '../../proto/corrections.ts';

/** Formats conversations as the model was trained on them. */
export interface ChatTemplate {
  /** @throws FaultError if the template refuses the messages, or takes too much time or memory */
  render(
    messages: readonly { readonly role: string; readonly content: unknown }[],
    variables?: Readonly<Record<string, unknown>>,
    corrections?: Corrections,
  ): string;
}
