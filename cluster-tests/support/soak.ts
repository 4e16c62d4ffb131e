/** Lets a test repeat itself less often in CI than in `npm run soak`. */

import process from 'node:process';

export const isSoak = process.env['QUANTD_SOAK'] !== undefined;

/** All cases in the soak, and otherwise only the usual ones. Parts 14 and 16 of scripts/soak.mjs list the files that call this. */
export function sampleCases<Case>(all: readonly Case[], usual: readonly Case[]): readonly Case[] {
  const unknown = usual.filter((each) => !all.includes(each));
  if (unknown.length > 0) throw new Error(`not among the cases: ${unknown.join(', ')}`);
  return isSoak ? all : usual;
}

/** For `skipIf`: true outside the soak, and then says what is left out. */
export function isLeftToSoak(what: string): boolean {
  if (!isSoak) console.warn(`${what}: skipped, npm run soak -- 16 runs it.`);
  return !isSoak;
}
