/**
 * Goal: whatever a hub, its storage or the line between does, the bytes that are used are those
 * that the repository names, or the run ends in a code and nothing has a final name.
 * Method: the loopback hub of the tests, with one trouble at a time; waits pass at once.
 */

import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import {
  BIG,
  BIG_BYTES,
  contents,
  faultOf,
  fetchAll,
  hub,
  MIB,
  named,
  open,
  opened,
  repository,
  setUpDownloading,
  TOTAL,
  transportFor,
  waits,
  whole,
} from '../../../cluster-tests/support/hub/downloading.ts';
import type { Rule } from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { readInto } from './hub-repository.ts';
import { openHubRepository } from './open-repository.ts';

setUpDownloading();

type TroubleCase = Pick<Rule, 'trouble'> & Partial<Rule>;
const storage = { at: 'storage', path: BIG } as const;

describe('the download URL of a file', () => {
  const RANGE_BYTES = 1_900;

  /** Reads ranges of a file, six at a time; the statuses of all answers, and who gave them. */
  async function readRanges(count: number): Promise<{
    statuses: number[];
    cdns: Set<string | undefined>;
    asked: number;
  }> {
    const transport = transportFor(repository.name);
    const found = await openHubRepository(transport, {});
    const offsets = Array.from({ length: count }, (_, range) => range * RANGE_BYTES);
    const before = hub.asked.length;
    const work = async (): Promise<void> => {
      for (let offset = offsets.pop(); offset !== undefined; offset = offsets.pop()) {
        const into = Buffer.alloc(RANGE_BYTES);
        await readInto(found, found.file(BIG), offset, into);
        expect(into.equals(contents[BIG].subarray(offset, offset + RANGE_BYTES))).toBe(true);
      }
    };
    await Promise.all(Array.from({ length: 6 }, work));
    const asked = hub.asked.slice(before);
    const addresses = asked.filter(({ at }) => at === 'storage').map(({ host }) => host);
    return {
      statuses: [...new Set(asked.map(({ status }) => status))].sort(),
      cdns: new Set(addresses),
      asked: asked.length,
    };
  }

  test('is resolved once and reused for every range', { tags: 'long' }, async () => {
    expect(await readRanges(1_600)).toEqual({
      statuses: [206, 302],
      asked: 1_601,
      cdns: new Set([expect.any(String)]),
    });
  });

  test('may switch mid-download to a CDN with different ETags', async () => {
    hub.rule({ ...storage, after: 30, trouble: { kind: 'status', status: 403 } });
    const { statuses, cdns } = await readRanges(60);
    expect(statuses).toEqual([206, 302, 403]);
    expect(cdns.size).toBe(2);
  });
});

describe('transient failures', () => {
  const cases: Record<string, TroubleCase> = {
    'a connection that breaks in a fragment': {
      trouble: { kind: 'close', afterBytes: MIB + 70_000 },
    },
    'a connection that breaks before the first byte': { trouble: { kind: 'close', afterBytes: 0 } },
    'more breaks than retries, each after some progress': {
      trouble: { kind: 'close', afterBytes: 300_000 },
      times: 15,
    },
    'a busy storage server': { trouble: { kind: 'status', status: 503 }, times: 3 },
    'an expired signature': { trouble: { kind: 'status', status: 403 } },
    'a busy hub': {
      at: 'hub',
      path: '/resolve/',
      trouble: { kind: 'status', status: 500 },
      times: 2,
    },
    'a listing that breaks off': {
      at: 'hub',
      path: '/tree/',
      trouble: { kind: 'status', status: 502 },
    },
  };
  test.each(Object.entries(cases))('%s', async (_, rule) => {
    hub.rule({ ...storage, ...rule });
    const source = await open();
    expect(await fetchAll(source)).toBe(TOTAL);
    expect((await whole(source, BIG)).equals(Buffer.from(contents[BIG]))).toBe(true);
    // What arrived before a break is not asked for again; some of it never left the socket.
    expect(hub.served.get(BIG)).toBeLessThan(contents[BIG].length + 15 * 200_000);
    expect(waits.length).toBeGreaterThan(0);
  });

  test.each([
    [{ 'retry-after': '7' }, 7000],
    [{ ratelimit: '"resolvers";r=0;t=42' }, 42_000],
  ])('waits as long as the server asks: %j', async (headers, milliseconds) => {
    hub.rule({ ...storage, trouble: { kind: 'status', status: 429, headers } });
    await fetchAll(await open());
    expect(waits).toEqual([milliseconds]);
  });

  test('an aborted download resumes where it stopped', async () => {
    let letGo = (): void => undefined;
    const until = new Promise<void>((resolve) => {
      letGo = resolve;
    });
    hub.rule({
      ...storage,
      trouble: { kind: 'stall', afterBytes: 2 * MIB + 5, reached: () => until },
    });
    const source = await open();
    const stop = new AbortController();
    let arrived = 0;
    const fetching = source.remote?.fetch(
      [BIG],
      (bytes) => {
        arrived += bytes;
        if (arrived === 2 * MIB) stop.abort(new Error('enough'));
      },
      stop.signal,
    );
    await expect(fetching).rejects.toThrow('enough');
    letGo();
    expect(named()).toEqual([]);
    await opened.pop()?.close();
    const again = await open();
    expect(await again.remote?.missingBytes([BIG])).toBe(MIB + 777);
    expect(await fetchAll(again, [BIG])).toBe(MIB + 777);
    expect((await whole(again, BIG)).equals(Buffer.from(contents[BIG]))).toBe(true);
  });
});

test('a download survives any sequence of transient failures without refetching stored fragments', async () => {
  const passing = fc.oneof(
    fc.record({ kind: fc.constant('close' as const), afterBytes: fc.nat(2 * MIB) }),
    fc.record({ kind: fc.constant('status' as const), status: fc.constantFrom(403, 429, 503) }),
  );
  const troubles = fc.array(passing, { minLength: 1, maxLength: 6 });
  await fc.assert(
    fc.property(troubles, fc.nat(BIG_BYTES - 1), async (list, at) => {
      hub.calm();
      for (const trouble of list) hub.rule({ ...storage, trouble });
      const source = await open({ keep: false });
      const byte = new Uint8Array(1);
      await source.read(BIG, at, byte);
      expect(byte[0]).toBe(contents[BIG][at]);
      const header = Math.min(MIB, BIG_BYTES - Math.floor(at / MIB) * MIB);
      expect(await fetchAll(source, [BIG])).toBe(BIG_BYTES - header);
      expect((await whole(source, BIG)).equals(Buffer.from(contents[BIG]))).toBe(true);
      await source.remote?.forget(false);
    }),
    { numRuns: 8, ...(process.env['SEED'] && { seed: Number(process.env['SEED']) }) },
  );
});

describe('permanent failures', () => {
  const cases: Record<string, TroubleCase & { says: RegExp; known?: boolean }> = {
    'the wrong byte range': {
      trouble: { kind: 'wrong-range', by: 10 },
      says: /QD-2510 .*00001-of-00002.*requested bytes 0-3145727\/3146505, got.* bytes 10-3145737/,
    },
    'a login page instead of a range': {
      trouble: { kind: 'text', text: '<html>', headers: { 'content-type': 'text/html' } },
      times: 99,
      says: /QD-2510.*status 200 with no range/,
    },
    'a missing storage server': {
      at: 'hub',
      path: '/resolve/',
      trouble: { kind: 'redirect', location: 'http://127.0.0.1:1/' },
      says: /QD-2507.*its storage at 127.0.0.1:1/,
      times: 99,
      known: false,
    },
    'a longer answer than announced': {
      trouble: { kind: 'length', by: 5 },
      says: /QD-2511.*more than/,
    },
    'another digest than listed': {
      at: 'hub',
      known: false,
      trouble: { kind: 'etag', etag: 'other' },
      says: /QD-2512.*SHA-256 other, but the file list says/,
    },
    'another commit half-way': {
      at: 'hub',
      known: false,
      trouble: { kind: 'commit', commit: 'f'.repeat(40) },
      says: /QD-2512.*commit f{40}, expected/,
    },
    'a range in another encoding': { trouble: { kind: 'gzip' }, says: /QD-2513.*gzip/ },
    'a flipped bit': {
      trouble: { kind: 'flip' },
      says: /QD-2514.*SHA-256 .*, but the repository says/,
    },
    'a server that stays busy': {
      trouble: { kind: 'status', status: 503 },
      times: 99,
      says: /QD-2508.*status 503/,
    },
    'a wait of a day': {
      trouble: { kind: 'status', status: 429, headers: { 'retry-after': '86400' } },
      says: /QD-2508.*86400 s/,
    },
    'a redirect loop': {
      at: 'hub',
      path: '/resolve/',
      trouble: { kind: 'redirect', location: '/test-org/tiny/resolve/x' },
      times: 99,
      known: false,
      says: /QD-2509.*redirects/,
    },
  };
  test.each(Object.entries(cases))('%s', async (_, { says, known = true, ...rule }) => {
    const source = await open();
    // So that something has been said of the file before.
    if (known) await source.read(BIG, 3 * MIB, new Uint8Array(8));
    hub.rule({ ...storage, ...rule });
    expect(await faultOf(fetchAll(source))).toMatch(says);
    expect(named()).not.toContain(BIG);
    // The same source, once the trouble is over.
    hub.calm();
    await fetchAll(source);
    expect((await whole(source, BIG)).equals(Buffer.from(contents[BIG]))).toBe(true);
  });
});
