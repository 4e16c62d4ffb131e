/**
 * Allocates memory for a layer's local registers.
 *
 *   Layer ──▶ planRegisters ──▶ an offset for each register, reused once nothing reads it
 *
 * A register is alive from the first operation that names it to the last. Two that are alive at the same time
 * never overlap, even within one operation: none may write over what it still reads.
 */

import { registerFields } from '../../../../proto/operations.ts';
import { assert } from '../../../util/assert.ts';
import type { Layer, Operation, Register } from '../forward.ts';

// In values. A multiple of this is a multiple of 64 bytes, so a register starts on a cache line for any number
// of tokens.
const PLACE_WIDTH = 16;

export interface RegisterPlan {
  /** Each register's offset in values per token: register r starts at `at × tokens`. */
  readonly places: ReadonlyMap<Register, number>;
  /** Numbers per token of all of them together. */
  readonly width: number;
}

interface Life {
  readonly register: Register;
  readonly width: number;
  /** Indexes of operations, both included. */
  readonly first: number;
  readonly last: number;
}

/** Offsets for `layer.registers`; one that no operation names has none. */
export function planRegisters(layer: Layer): RegisterPlan {
  const placed: { readonly life: Life; readonly at: number }[] = [];
  for (const life of livesOf(layer)) {
    const neighbours = placed
      .filter(({ life: other }) => other.first <= life.last && life.first <= other.last)
      .sort((a, b) => a.at - b.at);
    placed.push({ life, at: lowestGap(neighbours, life.width) });
  }
  return {
    places: new Map(placed.map(({ life, at }) => [life.register, at])),
    width: Math.max(0, ...placed.map(({ life, at }) => at + life.width)),
  };
}

/** The widest first, which leaves the smallest gaps; among equals the first to live. */
function livesOf(layer: Layer): Life[] {
  const lives = new Map<Register, Life>();
  layer.operations.forEach((operation, index) => {
    for (const register of registersOf(operation)) {
      const width = layer.registers.get(register);
      if (width === undefined) continue;
      assert(Number.isSafeInteger(width) && width > 0, `register ${register} has a width`);
      const first = lives.get(register)?.first ?? index;
      const whole = Math.ceil(width / PLACE_WIDTH) * PLACE_WIDTH;
      lives.set(register, { register, width: whole, first, last: index });
    }
  });
  return [...lives.values()].sort((a, b) => b.width - a.width || a.first - b.first);
}

function lowestGap(
  neighbours: readonly { readonly life: Life; readonly at: number }[],
  width: number,
): number {
  let at = 0;
  for (const other of neighbours) {
    if (other.at - at >= width) break;
    at = Math.max(at, other.at + other.life.width);
  }
  return at;
}

/** The registers that an operation reads or writes. */
export function registersOf(operation: Operation): readonly Register[] {
  return Object.entries(operation).flatMap(([field, value]) =>
    registerFields.includes(field) && typeof value === 'string' ? [value] : [],
  );
}
