/** Goal: a member accepts only the bytes and the version that its cluster owner has signed. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { loadIdentity } from '../adapters/disk/cluster-store.ts';
import { peerIdOf } from '../core/membership/peer-id.ts';
import { encodeHeader, openPackage, signPackage } from './signed-package.ts';

async function makeIdentity() {
  const directory = mkdtempSync(join(tmpdir(), 'quantd-identity-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  return await loadIdentity(directory);
}

test("a package opens only unchanged, and only with the cluster owner's signature", async () => {
  const [owner, other] = [await makeIdentity(), await makeIdentity()];
  const open = (answer: Uint8Array) => openPackage(answer, peerIdOf(owner.publicKey));
  const offered = { version: '1.2.3', bytes: new TextEncoder().encode('two\nlines') };
  const answer = signPackage(offered, owner);
  expect(open(answer)).toEqual(offered);

  const edit = (from: string, to: string) =>
    Buffer.from(Buffer.from(answer).toString().replace(from, to));
  const forged = [
    signPackage(offered, other),
    edit('lines', 'lanes'),
    edit('1.2.3', '9.2.3'),
    answer.subarray(0, -1),
    new Uint8Array(),
  ];
  for (const bytes of forged) expect(() => open(bytes)).toThrow(/not signed/);
  expect(() => open(encodeHeader({ refusal: 'no package' }))).toThrow(/no package/);
});
