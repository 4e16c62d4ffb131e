/** Repeats some work until the returned function is called. */

import type { Clock } from '../../ports/index.ts';

export function every(
  clock: Pick<Clock, 'after'>,
  milliseconds: number,
  work: () => void,
): () => void {
  let cancel: () => void;
  const begin = (): void => {
    cancel = clock.after(milliseconds, () => {
      begin();
      work();
    });
  };
  begin();
  return () => cancel();
}
