/** Asks a hub whether it will accept a model card. Otherwise it says so only at the commit, after the upload. */

import * as z from 'zod';
import type { CardFinding } from '../../../../proto/events/publish-plan.ts';
import { FaultError } from '../../../../proto/fault.ts';
import type { HubTransport } from '../hub-transport.ts';

// The hub's messages are a line or two.
const MESSAGE_LENGTH_MAX = 300;

const messages = z.array(z.object({ message: z.string() })).optional();
const verdict = z.object({ errors: messages, warnings: messages });

/**
 * Sends only the front matter, so a dry run reveals none of the card's text.
 * @returns undefined if the hub lacks this call
 */
export async function checkCard(
  transport: HubTransport,
  head: string,
  signal: AbortSignal,
): Promise<CardFinding[] | undefined> {
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ content: head && `---\n${head}\n---\n`, repoType: 'model' }),
    expectedErrors: [400],
    signal,
  };
  const reply = await transport
    .sendWhole(`${transport.hubUrl}/api/validate-yaml`, request)
    .catch((error: unknown) => {
      if (!(error instanceof FaultError)) throw error;
    });
  if (!reply) return undefined;
  const { errors, warnings } =
    verdict.safeParse(await reply.json().catch(() => undefined)).data ?? {};
  const isVerdict = reply.ok ? (errors ?? warnings) !== undefined : Boolean(errors?.length);
  if (!isVerdict) return undefined;
  const findingsOf = (severity: CardFinding['severity'], found: z.infer<typeof messages> = []) =>
    found.map(({ message }) => {
      return {
        severity,
        text: `the hub says: ${transport.mask(message).slice(0, MESSAGE_LENGTH_MAX)}`,
      };
    });
  return [...findingsOf('fault', errors), ...findingsOf('warning', warnings)];
}
