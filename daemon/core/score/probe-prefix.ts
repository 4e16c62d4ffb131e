/** Caches the activations that the probes of a pass have in common: those before the first layer that a probe changes. */

import { GROUP_CHUNKS } from '../calibration/chunks.ts';
import type { MeasuredModel } from '../models/forward/measured-model.ts';

/** The registers that cross a boundary, for each chunk of a micro-batch. */
type StatesAt = (boundary: number) => readonly (readonly Float32Array[])[];

export class ProbePrefix {
  readonly #starts: readonly number[];
  readonly #states = new Map<string, readonly Float32Array[]>();
  #spareBytes: number;

  constructor({ probeStarts = [] }: MeasuredModel, bytesMax: number) {
    this.#starts = probeStarts;
    this.#spareBytes = bytesMax;
  }

  /**
   * Writes the activations of the last cached boundary in (from, to] into the micro-batch.
   * @returns that boundary; `from` if there is none
   */
  restore(chunks: readonly number[], from: number, to: number, statesAt: StatesAt): number {
    for (let boundary = Math.min(to, this.#startOf(chunks)); boundary > from; boundary--) {
      const cached = chunks.map((chunk) => this.#states.get(keyOf(boundary, chunk)));
      if (cached.includes(undefined)) continue;
      for (const [at, registers] of statesAt(boundary).entries()) {
        for (const [index, register] of registers.entries())
          register.set(cached[at]?.[index] ?? []);
      }
      return boundary;
    }
    return from;
  }

  /** Keeps the activations at a boundary if another probe can start there. @param to the end of the stage */
  offer(chunks: readonly number[], boundary: number, to: number, statesAt: StatesAt): void {
    const isUseful = boundary === to || this.#starts.includes(boundary);
    if (!isUseful || boundary > this.#startOf(chunks)) return;
    for (const [at, registers] of statesAt(boundary).entries()) {
      const key = keyOf(boundary, chunks[at] ?? 0);
      const bytes = registers.reduce((sum, { byteLength }) => sum + byteLength, 0);
      if (this.#states.has(key) || bytes > this.#spareBytes) continue;
      this.#spareBytes -= bytes;
      this.#states.set(
        key,
        registers.map((register) => register.slice()),
      );
    }
  }

  #startOf([chunk = 0]: readonly number[]): number {
    return this.#starts[Math.floor(chunk / GROUP_CHUNKS)] ?? 0;
  }
}

/** Every group has the same text. */
function keyOf(boundary: number, chunk: number): string {
  return `${boundary}/${chunk % GROUP_CHUNKS}`;
}
