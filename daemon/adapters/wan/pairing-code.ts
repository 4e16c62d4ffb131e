/**
 * Derives a shared key from a three-word pairing code that one user gives another.
 *
 *   generatePairingCode ──▶ "amber fox canoe" ──▶ keyOfPairingCode ──▶ 32 bytes
 *
 * Three of 2048 words are 33 bits, and a machine tries about ten keys a second: an observer of the DHT does not
 * find them. They only let two machines meet; both owners still approve.
 */

import { randomInt, scrypt } from 'node:crypto';
import { wordlist } from '@scure/bip39/wordlists/english.js';
import { FaultError } from '../../../proto/fault.ts';
import { wanFaults } from './faults.ts';

const WORDS = 3;
const KEY_BYTES = 32;
// Takes 64 MiB and a tenth of a second.
const COST = { N: 2 ** 16, r: 8, p: 1, maxmem: 2 ** 27 };

export function generatePairingCode(): string {
  const draw = (): string => wordlist[randomInt(wordlist.length)] ?? '';
  return Array.from({ length: WORDS }, draw).join(' ');
}

/** Accepts any case and separators. @throws FaultError `badPairingCode` */
export async function keyOfPairingCode(text: string): Promise<Uint8Array> {
  const words = text.toLowerCase().match(/[a-z]+/g) ?? [];
  const unknown = words.find((word) => !wordlist.includes(word));
  if (unknown !== undefined || words.length !== WORDS) {
    const count = `expected ${WORDS} words, got ${words.length}`;
    const why = unknown === undefined ? count : `"${unknown.slice(0, 40)}" is not in the word list`;
    throw new FaultError(wanFaults.badPairingCode, { why });
  }
  return new Promise((resolve, reject) => {
    scrypt(words.join(' '), 'quantd-words-1', KEY_BYTES, COST, (error, key) => {
      if (error === null) resolve(key);
      else reject(error);
    });
  });
}
