/** Allocates a byte budget where it lowers the cost most. */

export interface Choice {
  readonly bytes: number;
  readonly cost: number;
  /** Counts like cost between moves, but never leaves bytes unused. */
  readonly penalty?: number;
}

interface Move extends Required<Choice> {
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
    const { bytes = 0, cost = 0, penalty = 0 } = choices[chosen[item] ?? 0] ?? {};
    return choices.map((other, to) => ({
      item,
      to,
      bytes: other.bytes - bytes,
      cost: other.cost - cost,
      penalty: (other.penalty ?? 0) - penalty,
    }));
  };
  const moves = items.map((_, item) => movesOf(item));
  const gains = moves.map((ofItem) => bestGain(ofItem, left));
  const nextMoves = (): Move[] | undefined => {
    // The budget only shrinks, so an item's best move stays the best for as long as it fits.
    for (const [item, gain] of gains.entries()) {
      if (gain !== undefined && gain.bytes > left) gains[item] = bestGain(moves[item] ?? [], left);
    }
    const best = bestGain(gains, left);
    if (best !== undefined) return [best];
    return left > slack ? filling(moves.flat(), left, slack) : undefined;
  };
  for (let next = nextMoves(); next !== undefined; next = nextMoves()) {
    for (const { bytes } of next) left -= bytes;
    for (const { item, to } of next) {
      chosen[item] = to;
      moves[item] = movesOf(item);
      gains[item] = bestGain(moves[item], left);
    }
  }
  return chosen;
}

/** The move with the best gain per byte; free moves come first. */
function bestGain(moves: readonly (Move | undefined)[], left: number): Move | undefined {
  let best: Move | undefined;
  let bestRate = Infinity;
  for (const move of moves) {
    const rate = move === undefined || move.bytes > left ? Infinity : rateOf(move);
    if (rate < bestRate) [best, bestRate] = [move, rate];
  }
  return best;
}

/** Infinite for a move that gains nothing. */
function rateOf({ bytes, cost, penalty }: Move): number {
  if (bytes === 0) return cost + penalty < 0 ? -Infinity : Infinity;
  return bytes > 0 && cost < 0 ? (cost + penalty) / bytes : Infinity;
}

/** One move up, alone or with one down: the cheapest that leaves no more than the slack, else the largest. */
function filling(moves: readonly Move[], left: number, slack: number): Move[] | undefined {
  const downs = moves.filter(({ bytes }) => bytes < 0);
  let best: { readonly pair: Move[]; readonly over: number; readonly cost: number } | undefined;
  const weigh = (up: Move, down?: Move): void => {
    const bytes = up.bytes + (down?.bytes ?? 0);
    if (bytes <= 0 || bytes > left || down?.item === up.item) return;
    const over = Math.max(0, left - bytes - slack);
    const cost = up.cost + up.penalty + (down === undefined ? 0 : down.cost + down.penalty);
    if (best !== undefined && (over - best.over || cost - best.cost) >= 0) return;
    best = { pair: down === undefined ? [up] : [up, down], over, cost };
  };
  for (const up of moves.filter(({ bytes }) => bytes > 0)) {
    weigh(up);
    for (const down of downs) weigh(up, down);
  }
  return best?.pair;
}
