import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { expect, test } from 'vitest';
import { dhtError } from './dht-transport.ts';

// Of the errors that hyperdht's calls end with, those about the way to the other machine.
const connect = readFileSync(createRequire(import.meta.url).resolve('hyperdht/lib/connect.js'));
const codes = new Set(String(connect).match(/\b\w*(HOLEPUNCH(?!_INVALID)|REMOTE_|PEER_)\w*\b/g));

test('the error codes found in hyperdht include CANNOT_HOLEPUNCH', () => {
  expect([...codes]).toContain('CANNOT_HOLEPUNCH');
});

test.each([...codes].filter((code) => /^[A-Z_]+$/.test(code) && !/REPLY$/.test(code)))(
  'the message for %s tells the user what to do',
  (code) => {
    expect(dhtError({ code }, true)).toMatchObject({ hint: expect.stringMatching(/\?|forward/) });
  },
);
