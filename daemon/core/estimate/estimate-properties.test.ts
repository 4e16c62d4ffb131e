/**
 * Goal: an estimate keeps what it says about itself, whatever is offered.
 * Method: small models of large rows, random offers; the remedies are followed and the work placed
 * again, by the schedules that a run has.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { atOnce } from '../../../cluster-tests/support/at-once.ts';
import {
  allTypes,
  COLUMNS,
  estimateRun,
  MIB,
  measuring,
  quantizing,
  requestOf,
  type TypeChoice,
  type WishedOffer,
} from '../../../cluster-tests/support/estimate-requests.ts';
import { estimateFaults, faultsOf, withRemedy } from './fit.ts';
import { placeWork } from './place-work.ts';
import { withoutOutputs } from './request.ts';

const offers = {
  name: fc.constant(''),
  leasesMax: fc.integer({ min: 3, max: 10 }),
  memoryBytes: fc.constantFrom(1, 9 * MIB, 20 * MIB, 64 * MIB, 4096 * MIB),
  speed: fc.constantFrom(0, 1e6, 5e7, 8e7, 1e8, 1e9),
  diskBytes: fc.constantFrom(0, 5 * MIB, 30 * MIB, 70 * MIB, 4096 * MIB),
};
const anyOffer: fc.Arbitrary<WishedOffer> = fc.record(offers);

const anyChoice: fc.Arbitrary<TypeChoice> = fc.record({
  layerRows: fc.array(fc.integer({ min: 1, max: 3000 }), { minLength: 1, maxLength: 5 }),
  embeddingRows: fc.integer({ min: 1, max: 3000 }),
  types: fc.subarray([...allTypes], { minLength: 1 }),
  offers: fc.array(anyOffer, { minLength: 1, maxLength: 5 }),
  // 0: nothing is measured.
  chunks: fc.constantFrom(0, 1, 16, 40, 200),
  freeBytes: fc.constantFrom(0, 70 * MIB, 200 * MIB, 4096 * MIB),
});

const anyRequest = anyChoice.map(requestOf);
const RUNS = { numRuns: 40 };

test("the machines' shares add up to the whole run if there is enough space", async () => {
  await fc.assert(
    fc.property(anyRequest, (request) => {
      const estimate = estimateRun(request);
      const { plan } = request;
      expect(estimate.sourceBytes).toBe(plan.sourceBytes);
      expect(estimate.outputBytes).toBe(
        plan.outputs.reduce((sum, { layout }) => sum + layout.fileBytes, 0),
      );
      const share = estimate.peers.reduce((sum, peer) => sum + peer.share, 0);
      const codes: string[] = estimate.faults.map(({ code }) => code);
      const isPlaced =
        !codes.includes(estimateFaults.source.code) && !codes.includes(estimateFaults.nobody.code);
      if (isPlaced) expect(share).toBeCloseTo(1, 9);
      else expect(estimate.seconds).toBeNull();
      for (const { isLocal, diskBytes, diskOffered, seconds } of estimate.peers) {
        if (!isLocal) expect(diskBytes).toBeLessThanOrEqual(diskOffered ?? 0);
        if (estimate.seconds !== null) expect(seconds).toBeLessThanOrEqual(estimate.seconds + 1e-6);
      }
    }),
    RUNS,
  );
});

test('a run that does not fit fits with any of the listed remedies', async () => {
  let followed = 0;
  await fc.assert(
    fc.property(anyRequest, (request) => {
      for (const { kind, peer, remedies } of atOnce(faultsOf(request, placeWork(request)))) {
        for (const remedy of remedies) {
          followed++;
          const after = withRemedy(request, remedy);
          const left = atOnce(faultsOf(after, placeWork(after)));
          expect(left.filter((fault) => fault.kind === kind && fault.peer === peer)).toEqual([]);
        }
        expect(remedies.length).toBeGreaterThan(0);
      }
    }),
    RUNS,
  );
  expect(followed).toBeGreaterThan(30);
});

test('following one remedy after the other ends with a run that fits', async () => {
  await fc.assert(
    fc.property(anyRequest, fc.nat(), (first, choice) => {
      let request = first;
      for (let round = 0; ; round++) {
        const [fault] = atOnce(faultsOf(request, placeWork(request)));
        if (fault === undefined) break;
        expect(round).toBeLessThan(12);
        const remedy = fault.remedies[choice % fault.remedies.length];
        if (remedy !== undefined) request = withRemedy(request, remedy);
      }
      expect(estimateRun(request).seconds).not.toBeNull();
    }),
    RUNS,
  );
});

// Two sums of the same numbers in another order.
const SLACK = 1 + 1e-9;

// From six machines on, stages follow one fixed order, which may be worse than the best order of five.
test('up to five machines, one more makes a run at most 10 % and three seconds slower', async () => {
  const whole = (requested: TypeChoice): number =>
    estimateRun(requestOf(requested)).seconds ?? Number.POSITIVE_INFINITY;
  await fc.assert(
    fc.property(anyChoice, anyOffer, (requested, offer) => {
      const offers = requested.offers.slice(0, 4);
      const joined = whole({ ...requested, offers: [...offers, offer] });
      expect(joined).toBeLessThanOrEqual(whole({ ...requested, offers }) * 1.1 + 3);
    }),
    RUNS,
  );
});

test('quantizing is never slower with another machine, or faster with another type', async () => {
  await fc.assert(
    fc.property(anyChoice, anyOffer, (requested, offer) => {
      const request = requestOf(requested);
      // Homes are chosen for a whole run, and may be worse for one of its stages.
      const plain = { ...requested, chunks: 0 };
      const joined = requestOf({ ...plain, offers: [...plain.offers, offer] });
      expect(quantizing(joined)).toBeLessThanOrEqual(quantizing(requestOf(plain)) * SLACK);
      const [left] = request.names;
      if (left === undefined || request.names.length < 2) return;
      const fewer = withoutOutputs(request, new Set([left]));
      expect(quantizing(fewer)).toBeLessThanOrEqual(quantizing(request) * SLACK);
      // As if it had never been asked for.
      const planned = requestOf({ ...requested, types: requested.types.slice(1) });
      expect(quantizing(fewer)).toBeCloseTo(quantizing(planned), 9);
      expect(estimateRun(fewer).outputBytes).toBe(estimateRun(planned).outputBytes);
    }),
    RUNS,
  );
});

test('measuring is never slower with another equal machine, or faster with more chunks', async () => {
  const withSpace = { name: '', leasesMax: 4, memoryBytes: 4096 * MIB, diskBytes: 4096 * MIB };
  await fc.assert(
    fc.property(anyChoice, fc.integer({ min: 1, max: 5 }), (requested, count) => {
      const chunks = requested.chunks + 1;
      const at = (machines: number, more = 0): number =>
        measuring(
          requestOf({
            ...requested,
            chunks: chunks + more,
            offers: Array.from({ length: machines }, () => ({ ...withSpace, speed: 1e8 })),
          }),
        );
      expect(at(count + 1)).toBeLessThanOrEqual(at(count) * SLACK);
      // Up to one group each, replicas of all layers end together.
      expect(at(count, 17)).toBeGreaterThanOrEqual(at(count));
      // All of the work, by machines that are as fast as the one that was measured.
      const work = requested.layerRows.reduce((sum, rows) => sum + rows * COLUMNS, 0);
      expect(at(1)).toBeCloseTo((work * chunks * 512) / 1e10, 6);
    }),
    RUNS,
  );
});
