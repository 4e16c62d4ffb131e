/** Waits for the first contact with the coordinator, after this machine has joined or resumed. */

import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { Clock, Links } from '../ports/index.ts';

// Usually enough until the coordinator greets a new member.
const GREETING_MS = 5000;
// A busy machine takes longer, and there is no reason to report yet.
const GREETING_MS_MAX = 20_000;

/** Resolves when the coordinator is connected, or when it is known why it is not. */
export function waitForGreeting(
  coordinator: PeerId,
  isAbsent: () => boolean,
  network: Links,
  clock: Clock,
): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      stop();
      resolve();
    };
    let cancel = (): void => undefined;
    const wait = (milliseconds: number): void => {
      cancel = clock.after(GREETING_MS, () => {
        if (isAbsent() || milliseconds <= GREETING_MS) end();
        else wait(milliseconds - GREETING_MS);
      });
    };
    wait(GREETING_MS_MAX);
    let stop = (): void => undefined;
    stop = network.listen({
      // The coordinator may be connected before `listen` has returned.
      connected: ({ peer }) => peer === coordinator && queueMicrotask(end),
    });
  });
}
