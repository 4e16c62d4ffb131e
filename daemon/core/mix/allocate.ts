/** Allocates a byte budget where it lowers the cost most. */

export interface Choice {
  readonly bytes: number;
  readonly cost: number;
}

interface Move extends Choice {
  readonly item: number;
  readonly to: number;
}

/**
 * @param items the choices for each item, the smallest first; the smallest of all must fit the budget
 * @param slack bytes that may stay unused; more stay only if no one or two changes would use them
 * @returns the index of one choice of each item
 */
export function allocate(
  items: readonly (readonly Choice[])[],
  budget: number,
  slack: number,
): number[] {
  const chosen = items.map(() => 0);
  let left = items.reduce((rest, [first]) => rest - (first?.bytes ?? 0), budget);
  const movesOf = (item: number): Move[] => {
    const choices = items[item] ?? [];
    const { bytes = 0, cost = 0 } = choices[chosen[item] ?? 0] ?? {};
    return choices.map((other, to) => ({
      item,
      to,
      bytes: other.bytes - bytes,
      cost: other.cost - cost,
    }));
  };
  const moves = items.map((_, item) => movesOf(item));
  for (;;) {
    const all = moves.flat();
    const next = bestGain(all, left) ?? (left > slack ? filling(all, left, slack) : undefined);
    if (next === undefined) return chosen;
    for (const { item, to, bytes } of next) {
      chosen[item] = to;
      left -= bytes;
      moves[item] = movesOf(item);
    }
  }
}

/** The move with the best gain per byte; free moves come first. */
function bestGain(moves: readonly Move[], left: number): [Move] | undefined {
  let best: Move | undefined;
  const rateOf = ({ cost, bytes }: Move): number => (bytes === 0 ? -Infinity : cost / bytes);
  for (const move of moves) {
    if (move.bytes < 0 || move.bytes > left || move.cost >= 0) continue;
    if (best === undefined || rateOf(move) < rateOf(best)) best = move;
  }
  return best && [best];
}

/** One move up, alone or with one down: the cheapest that leaves no more than the slack, else the largest. */
function filling(moves: readonly Move[], left: number, slack: number): Move[] | undefined {
  const downs = moves.filter(({ bytes }) => bytes < 0);
  let best: { readonly pair: Move[]; readonly over: number; readonly cost: number } | undefined;
  const weigh = (up: Move, down?: Move): void => {
    const bytes = up.bytes + (down?.bytes ?? 0);
    if (bytes <= 0 || bytes > left || down?.item === up.item) return;
    const [over, cost] = [Math.max(0, left - bytes - slack), up.cost + (down?.cost ?? 0)];
    if (best !== undefined && (over - best.over || cost - best.cost) >= 0) return;
    best = { pair: down === undefined ? [up] : [up, down], over, cost };
  };
  for (const up of moves.filter(({ bytes }) => bytes > 0)) {
    weigh(up);
    for (const down of downs) weigh(up, down);
  }
  return best?.pair;
}
