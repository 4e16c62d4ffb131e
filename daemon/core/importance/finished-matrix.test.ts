import { expect, test } from 'vitest';
import { decodeFinished, encodeFinished } from './finished-matrix.ts';

test('a matrix that 0.3.0 has stored keeps its events and the attestations of guests', () => {
  const [event, attestation] = [{ type: 'perplexity' }, { what: 'group 0' }];
  const head = { chunkCount: 2, chunkSize: 64, told: [event], lent: [attestation], entries: [] };
  const json = Buffer.from(JSON.stringify(head));
  const stored = Buffer.concat([Buffer.from(Uint32Array.of(json.length).buffer), json]);
  const finished = decodeFinished(stored);
  expect(finished).toMatchObject({ events: [event], offloaded: [attestation] });
  expect(Buffer.concat(encodeFinished(finished))).toEqual(stored);
});
