/** Lets a test repeat itself less often in CI than in `npm run soak`, which runs every file that imports this one. */

import process from 'node:process';
import { type TestFunction, test } from 'vitest';

export const isSoak = process.env['QUANTD_SOAK'] !== undefined;

/** All cases in the soak, and otherwise only the usual ones. */
export function sampleCases<Case>(all: readonly Case[], usual: readonly Case[]): readonly Case[] {
  const unknown = usual.filter((each) => !all.includes(each));
  if (unknown.length > 0) throw new Error(`not among the cases: ${unknown.join(', ')}`);
  return isSoak ? all : usual;
}

/** All cases in the soak, and otherwise every `step`th. Different offsets give different samples. */
export function sampleEvery<const Case>(
  all: readonly Case[],
  step: number,
  offset = 0,
): readonly Case[] {
  return all.filter((_, index) => isSoak || index % step === offset % step);
}

/** The number of random cases to try: `all` in the soak, and otherwise `usual`. */
export const sampleCount = (all: number, usual: number): number => (isSoak ? all : usual);

/** For `skipIf`: true outside the soak, and then says what is left out. */
export function isLeftToSoak(what: string): boolean {
  if (!isSoak) console.warn(`${what}: skipped, npm run soak runs it.`);
  return !isSoak;
}

/** A test that only the soak runs. */
export function soakTest(title: string, body: TestFunction, timeoutMs?: number): void {
  const limit = timeoutMs === undefined ? {} : { timeout: timeoutMs };
  test.skipIf(isLeftToSoak(title))(title, { tags: ['long', 'soak'], ...limit }, body);
}
