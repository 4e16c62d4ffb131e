import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { encodeAttestation, keepAttestations } from './attestations.ts';

const unit = (index: number): string => index.toString(16).padStart(64, '0');
const line = (units: readonly number[], peer = '12D3Koo'): string =>
  encodeAttestation({
    peer,
    made: units.map((each) => ({ unit: unit(each), digest: new Uint8Array(32).fill(each) })),
    signature: new Uint8Array(64),
  });

test('the attestation text does not depend on line order or duplicates', async () => {
  await fc.assert(
    fc.property(
      fc.shuffledSubarray([0, 1, 2, 3, 4], { minLength: 5 }),
      fc.nat(4),
      (order, twice) => {
        const lines = [...order, twice].map((each) => line([each]));
        const units = [0, 1, 2, 3, 4].map(unit);
        const kept = keepAttestations(lines.join(''), units);
        expect(kept).toEqual({ text: units.map((_, each) => line([each])).join(''), missing: 0 });
      },
    ),
  );
});

test('drops torn lines and those of another plan, and counts missing units', () => {
  const torn = line([1]).slice(0, -20);
  const kept = keepAttestations(
    `${line([0])}${torn}\n${line([9])}{"peer":1}\n`,
    [0, 1, 2].map(unit),
  );
  expect(kept).toEqual({ text: line([0]), missing: 2 });
});

test('the last attestation wins if two machines made a unit', () => {
  const kept = keepAttestations(line([0, 1], 'a') + line([1], 'b'), [1].map(unit));
  expect(kept.text).toBe(line([1], 'b'));
});
