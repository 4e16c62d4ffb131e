/** Divides equal pieces of work between the cards of a machine, so that the last piece ends soonest. */

export interface Taker {
  /** Until it has done the work that it has been given before. */
  readonly busySeconds: number;
  readonly pieceSeconds: number;
}

/** @returns how many pieces each gets */
export function divideWork(pieces: number, takers: readonly Taker[]): number[] {
  const counts = takers.map(() => 0);
  const ends = takers.map(({ busySeconds, pieceSeconds }) => busySeconds + pieceSeconds);
  for (let piece = 0; piece < pieces && takers.length > 0; piece++) {
    const at = ends.indexOf(Math.min(...ends));
    counts[at] = (counts[at] ?? 0) + 1;
    ends[at] = (ends[at] ?? 0) + (takers[at]?.pieceSeconds ?? 0);
  }
  return counts;
}
