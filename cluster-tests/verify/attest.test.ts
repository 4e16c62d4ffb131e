/**
 * Goal: who has made a release again can say so, in a form that other programs check, and nobody can say
 * it of other files. Method: the commands as their users type them; Sigstore's envelope and Node's Ed25519
 * as the judges of what is signed.
 */

import { createPublicKey, verify } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { dsse } from '@sigstore/core';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { publicKeyOf } from '../../daemon/core/membership/peer-id.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const SOURCE = 'fixtures/tiny-gemma4';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);

beforeAll(async () => {
  scratch = await makeScratch('rebuilt');
});
afterAll(() => scratch.remove());

/** The statement in a line, if its signature is good. */
function statementIn(line: string): { subject: unknown; predicate: unknown } {
  const { payload, payloadType, signatures } = JSON.parse(line) as {
    payload: string;
    payloadType: string;
    signatures: [{ keyid: string; sig: string }];
  };
  const [{ keyid, sig }] = signatures;
  const x = Buffer.from(publicKeyOf(keyid) ?? []).toString('base64url');
  const key = createPublicKey({ key: { kty: 'OKP', crv: 'Ed25519', x }, format: 'jwk' });
  const bytes = Buffer.from(payload, 'base64');
  const signed = dsse.preAuthEncoding(payloadType, bytes);
  expect(verify(undefined, signed, key, Buffer.from(sig, 'base64'))).toBe(true);
  return JSON.parse(bytes.toString()) as { subject: unknown; predicate: unknown };
}

test('a release counts the signers that have reproduced it', { tags: 'long' }, async () => {
  const release = (type: string, ...args: string[]): ReturnType<typeof runQuantd> =>
    runQuantd(['release', SOURCE, '--type', type, '--out', at(type), '--yes', ...args], {
      data: at('publisher'),
    });
  expect((await release('Q8_0')).code).toBe(0);
  const folder = at('Q8_0', 'tiny-gemma4-GGUF');
  const own = readFileSync(join(folder, 'quantd.intoto.jsonl'), 'utf8');
  const sent = at('sent.ndjson');
  const again = ['reproduce', join(folder, 'quantd.lock.json'), '--source', SOURCE];
  await mustRunQuantd([...again, '--attest', sent], { data: at('friend') });
  const line = readFileSync(sent, 'utf8');
  expect(statementIn(line).subject).toEqual(statementIn(own).subject);

  // The publisher's own word adds nothing, and one key counts once.
  writeFileSync(sent, `${line}${line}${own}`);
  const added = await release('Q8_0', '--add-rebuilt', sent);
  expect(added.code).toBe(0);
  expect(added.stdout + added.stderr).toContain(
    'lines from 1 key; the line signed by this machine',
  );
  const verified = async (): Promise<unknown> => {
    const run = await runQuantd(['verify', folder, '--json'], { data: at('reader') });
    return parseEvents(run).find(({ type }) => type === 'verified');
  };
  expect(await verified()).toMatchObject({ rebuilt: 1, faults: 0, warnings: 0 });
  expect(readFileSync(join(folder, 'README.md'), 'utf8')).toContain('One other key has signed');
  // Nobody but the publisher has the line, and the release is the same all the same.
  await mustRunQuantd(again, { data: at('stranger') });

  // Of other files it says nothing: neither added, nor kept, nor counted.
  const other = await release('Q4_0', '--calibration', 'none', '--add-rebuilt', sent);
  expect(other.stderr).toContain('QD-6562');
  // The release itself is complete.
  await mustRunQuantd(['verify', at('Q4_0', 'tiny-gemma4-GGUF')], { data: at('reader') });
  writeFileSync(join(folder, 'rebuilt.ndjson'), line.replace('"sig":"', '"sig":"AAAA'));
  expect(await verified()).toMatchObject({ faults: 2 });
});
