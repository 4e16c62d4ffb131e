/** Decides when the CPU repeats a card's work, so that it has always repeated its share of each kind. */

const CHECKED_SHARE = 0.01;

export class SpotChecks {
  readonly #share: number;
  readonly #draw: () => number;
  /** By kind: how much work is due to be repeated. It is negative after a large check. */
  readonly #debts = new Map<string, number>();

  /** @param draw random, in [0, 1) */
  constructor(share: number = CHECKED_SHARE, draw: () => number = Math.random) {
    this.#share = share;
    this.#draw = draw;
  }

  /** Call it before the work. @returns how much of it must be repeated at least, which may be nothing */
  due(kind: string, amount: number): number {
    const debt = (this.#debts.get(kind) ?? 0) + this.#share * amount;
    this.#debts.set(kind, debt);
    return Math.min(amount, Math.max(0, debt));
  }

  /** With a fixed interval, the same layers or tensors could escape every check. So the next one may come early. */
  noteChecked(kind: string, amount: number): void {
    const debt = (this.#debts.get(kind) ?? 0) - amount;
    this.#debts.set(kind, debt < 0 ? debt * (1 - this.#draw() / 2) : debt);
  }

  /** The next work of every kind is checked. */
  reset(): void {
    this.#debts.clear();
  }
}
