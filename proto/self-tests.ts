/**
 * Self-tests: digests of what a program's kernels compute in their self-tests.
 *
 *   kernels/self-tests.mjs ──▶ SelfTests ──▶ those that a run uses: daemon/core/plan/used-kernels.ts
 *
 * Two programs with the same digest for a name compute the same bytes there.
 */

/** SHA-256 in lower-case hex, by name. */
export type Digests = Readonly<Record<string, string>>;

export interface SelfTests {
  /** By block type, for making and reading its blocks. */
  readonly types: Digests;
  /** By operation of the forward pass: `norm`, `attention`, `product I8` and so on. */
  readonly operations: Digests;
}
