// Self-tests: a digest for each block type and each operation of the forward pass.
//   *-hashes.inc, which hash belongs to whom ──▶ readSelfTests ──▶ SelfTests (proto/self-tests.ts)
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

// An entry names what it tests first and ends with its hash.
const ENTRY = /\{"([^"]+)",[^{}]*"([0-9a-f]{64})"\}/g;

/** Digests over the hashes of each name, in the order of the files. */
function digestsOf(entries) {
  const hashes = new Map();
  for (const [name, hash] of entries) hashes.set(name, [...(hashes.get(name) ?? []), hash]);
  return Object.fromEntries(
    [...hashes].map(([name, own]) => {
      return [name, createHash('sha256').update(own.join('\n')).digest('hex')];
    }),
  );
}

export function readSelfTests() {
  const directory = fileURLToPath(new URL('.', import.meta.url));
  const read = (file) => {
    const text = readFileSync(`${directory}/contract/${file}-hashes.inc`, 'utf8');
    const entries = [...text.matchAll(ENTRY)].map(([, name, hash]) => [name, hash]);
    if (entries.length !== text.match(/\{/g)?.length) throw new Error(`${file} has another form`);
    return entries;
  };
  return {
    types: digestsOf([...read('self-test'), ...read('self-test-float')]),
    operations: digestsOf([...read('forward'), ...read('integer')]),
  };
}
