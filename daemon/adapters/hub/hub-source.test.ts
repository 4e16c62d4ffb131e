/**
 * Goal: whatever a hub, its storage or the line between does, the bytes that are used are those
 * that the repository names, or the run ends in a code and nothing has a final name.
 * Method: the loopback hub of the tests, with one trouble at a time; waits pass at once.
 */

import { createHash } from 'node:crypto';
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { hashPieces } from '../../../cluster-tests/support/hub/hash-pieces.ts';
import {
  type LoopbackHub,
  type Rule,
  startHub,
} from '../../../cluster-tests/support/hub/loopback-hub.ts';
import { memoryRepository } from '../../../cluster-tests/support/hub/repository.ts';
import { FaultError } from '../../../proto/fault.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import { firstState } from '../../core/plan/file-segments.ts';
import type { Source } from '../../ports/index.ts';
import { writeListings } from './earlier-downloads.ts';
import { readInto } from './hub-repository.ts';
import { openHubSource } from './hub-source.ts';
import { HubStore } from './hub-store.ts';
import { HubTransport, parseHubUrl } from './hub-transport.ts';
import { openHubRepository } from './open-repository.ts';

const MIB = 1 << 20;
const BIG = 'model-00001-of-00002.safetensors';
const SMALL = 'model-00002-of-00002.safetensors';
const BIG_BYTES = 3 * MIB + 777;
const TOTAL = BIG_BYTES + MIB + 1;
// A name that an address cannot hold as it is, in the one folder that belongs to a checkpoint.
const TEMPLATE = 'additional_chat_templates/a tool?#.jinja';
const CONFIG = '{"model_type":"none"}';

function pattern(bytes: number, seed: number): Uint8Array {
  const content = new Uint8Array(bytes);
  for (let at = 0, state = seed; at < bytes; at++) {
    state = (Math.imul(state, 1103515245) + 12345) >>> 0;
    content[at] = state >>> 24;
  }
  return content;
}

// A fragment and a bit, several fragments: every kind of border.
const contents = {
  '.gitattributes': '*.safetensors filter=lfs',
  'config.json': CONFIG,
  [TEMPLATE]: '{{ messages }}',
  [BIG]: pattern(BIG_BYTES, 1),
  [SMALL]: pattern(MIB + 1, 2),
};
const repository = memoryRepository(contents);

let directory: string;
let hub: LoopbackHub;
let waits: number[];
const opened: Source[] = [];

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'quantd-hub-'));
  hub = await startHub(repository);
  waits = [];
});
afterEach(async () => {
  for (const source of opened.splice(0)) await source.close();
  await hub.close();
  rmSync(directory, { recursive: true });
});

interface ReleaseOptions {
  readonly name?: string;
  readonly token?: string;
  readonly keep?: boolean;
  readonly signal?: AbortSignal;
}

const hashFile = async (path: string): Promise<Uint8Array> =>
  createHash('sha256').update(readFileSync(path)).digest();

function transportFor(name: string, token?: string): HubTransport {
  return new HubTransport({
    url: parseHubUrl(hub.url, token !== undefined),
    repository: name,
    ...(token === undefined ? {} : { token }),
    wait: async (milliseconds) => {
      waits.push(milliseconds);
    },
  });
}

async function open(options: ReleaseOptions = {}): Promise<Source> {
  const name = parseHubName(options.name ?? repository.name);
  if (name === undefined) throw new Error('no name');
  const transport = transportFor(name.repository, options.token);
  const found = await openHubRepository(transport, name, options.signal);
  const store = await HubStore.open(join(directory, 'org--name', found.commit), hashFile);
  await writeListings(store.directory, found, []);
  const source = await openHubSource(found, store, {
    name,
    hashFile,
    hashPieces,
    keep: options.keep ?? true,
  });
  opened.push(source);
  return source;
}

async function fetchAll(source: Source, files = [BIG, SMALL]): Promise<number> {
  let bytes = 0;
  const count = (part: number): void => {
    bytes += part;
  };
  await source.remote?.fetch(files, count, new AbortController().signal);
  return bytes;
}

async function whole(source: Source, file: keyof typeof contents): Promise<Buffer> {
  const { bytes = 0 } = (await source.list()).find((entry) => entry.file === file) ?? {};
  const into = Buffer.alloc(bytes);
  await source.read(String(file), 0, into);
  return into;
}

async function faultOf(work: Promise<unknown>): Promise<string> {
  try {
    await work;
  } catch (error) {
    if (error instanceof FaultError) return error.message;
    throw error;
  }
  return 'no fault';
}

/** Files that stand under their final name. */
const named = (): string[] => {
  const files = join(directory, 'org--name', repository.commit, 'files');
  return existsSync(files) ? readdirSync(files).sort() : [];
};

describe('a healthy repository', () => {
  test('is listed, read and fetched, with only the header served twice', async () => {
    const source = await open({ keep: true });
    expect(await source.list()).toEqual([
      { file: TEMPLATE, bytes: 14 },
      { file: 'config.json', bytes: CONFIG.length },
      { file: BIG, bytes: BIG_BYTES },
      { file: SMALL, bytes: MIB + 1 },
    ]);
    const header = new Uint8Array(100);
    await source.read(BIG, 8, header);
    expect(Buffer.from(header)).toEqual(Buffer.from(contents[BIG].subarray(8, 108)));
    expect(hub.served.get(BIG)).toBe(MIB + header.length);
    expect(named()).toEqual([]);
    expect(await source.remote?.missingBytes([BIG, SMALL])).toBe(TOTAL - MIB);
    expect(await fetchAll(source)).toBe(TOTAL - MIB);
    for (const file of [BIG, SMALL, 'config.json', TEMPLATE] as const) {
      expect((await whole(source, file)).equals(Buffer.from(contents[file]))).toBe(true);
      expect(hub.served.get(file)).toBe(contents[file].length + (file === BIG ? header.length : 0));
    }
    expect(readFileSync(source.path?.(BIG) ?? '').equals(Buffer.from(contents[BIG]))).toBe(true);
    expect(waits).toEqual([]);
  });

  test('reads of different files overlap, and only the bytes that were read early are served twice', async () => {
    const source = await open();
    const reached = async (): Promise<void> => await source.read(SMALL, 0, new Uint8Array(8));
    hub.rule({ at: 'storage', path: BIG, trouble: { kind: 'stall', afterBytes: 8, reached } });
    await Promise.all([
      source.read(BIG, 0, new Uint8Array(8)),
      source.read(BIG, 8, new Uint8Array(8)),
    ]);
    await Promise.all([source.read(BIG, MIB, new Uint8Array(8)), fetchAll(source)]);
    // The third read of BIG may find the file complete.
    expect([BIG_BYTES + 16, BIG_BYTES + 24]).toContain(hub.served.get(BIG));
    expect(hub.served.get(SMALL)).toBe(MIB + 1 + 8);
    expect(waits).toEqual([]);
  });

  test('reports digests that match its files', async () => {
    const source = await open();
    for (const file of [BIG, 'config.json'] as const) {
      const digest = createHash('sha256').update(contents[file]).digest('hex');
      expect(await source.digest(file)).toBe(digest);
    }
    // That of a file kept by LFS is known without a byte of it.
    expect(hub.served.get(BIG)).toBe(undefined);
    await source.checkUnchanged();
  });

  test('does not switch to a commit that is pushed after it was opened', async () => {
    const source = await open();
    hub.serve({ ...memoryRepository({ 'config.json': '{}' }), name: repository.name });
    expect(await faultOf(whole(source, 'config.json'))).toMatch(/QD-2503/);
  });

  test('kept files are not fetched again, and changed ones are not used', async () => {
    await fetchAll(await open());
    await opened.pop()?.close();
    const served = new Map(hub.served);
    const second = await open();
    expect(await fetchAll(second)).toBe(0);
    expect(hub.served).toEqual(served);
    await opened.pop()?.close();
    const path = second.path?.(SMALL) ?? '';
    writeFileSync(path, pattern(MIB + 1, 3));
    const third = await open();
    expect(await faultOf(fetchAll(third))).toMatch(/QD-2514.*00002-of-00002/);
    expect(named()).toEqual([BIG]);
    expect(await fetchAll(third)).toBe(MIB + 1);
  });

  test('is deleted after use, but a dry run keeps earlier downloads', async () => {
    const planned = await open({ keep: false });
    await whole(planned, 'config.json');
    await planned.remote?.forget(true);
    expect(readdirSync(directory)).toEqual([]);
    await fetchAll(await open({ keep: false }), [SMALL]);
    await opened.pop()?.close();
    await (await open({ keep: false })).remote?.forget(true);
    await opened.pop()?.close();
    expect(named()).toEqual([SMALL]);
    await (await open({ keep: false })).remote?.forget(false);
    expect(readdirSync(directory)).toEqual([]);
  });

  test('cannot be opened by two runs at once', async () => {
    await open();
    expect(await faultOf(open())).toMatch(/QD-2521/);
  });

  test('naming one part of a split GGUF also lists its sibling parts', async () => {
    const parts = {
      'q/m-00001-of-00002.gguf': 'one',
      'q/m-00002-of-00002.gguf': 'two',
      'm-00002-of-00002.gguf': 'other',
    };
    hub.serve(memoryRepository(parts, { name: 'a/b', revisions: ['main', 'v1/x'] }));
    const source = await open({ name: 'a/b/q/m-00001-of-00002.gguf@v1/x' });
    expect(source.named).toBe('q/m-00001-of-00002.gguf');
    expect((await source.list()).map(({ file }) => file)).toEqual([
      'q/m-00001-of-00002.gguf',
      'q/m-00002-of-00002.gguf',
    ]);
    await opened.pop()?.close();
    expect(await faultOf(open({ name: 'a/b/none.gguf' }))).toMatch(/QD-2515/);
  });
});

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
      ...{ statuses: [206, 302], asked: 1_601 },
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
    fc.asyncProperty(troubles, fc.nat(BIG_BYTES - 1), async (list, at) => {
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

describe('ranges of incomplete files', () => {
  const { signal } = new AbortController();
  const range = { file: BIG, offset: 2 * MIB + 5, bytes: MIB + 100 };
  const expected = contents[BIG].subarray(range.offset, range.offset + range.bytes);

  async function readsRange(source: Source): Promise<boolean> {
    const into = Buffer.alloc(range.bytes);
    await source.read(BIG, range.offset, into);
    return into.equals(expected);
  }

  test('a segment is a file of its own size, so it needs no sparse files', async () => {
    const source = await open();
    await source.partial?.fetchSegments([range], signal);
    const { path = '' } = source.partial?.locate(range) ?? {};
    expect(statSync(path).size).toBe(range.bytes);
    expect(await readsRange(source)).toBe(true);
    await source.partial?.deleteSegment(range);
    expect(existsSync(path)).toBe(false);
    expect(await source.partial?.listSegments()).toEqual([]);
  });

  test('the next process finds a segment, and does not download it again', async () => {
    const first = await open();
    await first.partial?.fetchSegments([range], signal);
    await first.close();
    const second = await open();
    expect(await second.partial?.listSegments()).toMatchObject([range]);
    await second.partial?.fetchSegments([range], signal);
    expect(await readsRange(second)).toBe(true);
    expect(hub.served.get(BIG)).toBe(range.bytes);
  });

  test('the hash sees the header that was read, not a second download of it', async () => {
    const source = await open();
    await source.read(BIG, 0, new Uint8Array(8));
    const all = { file: BIG, offset: 0, bytes: BIG_BYTES };
    await source.partial?.fetchSegments([all], signal);
    const { digest = [] } = (await source.partial?.hashSegment(all, firstState(), signal)) ?? {};
    expect(Buffer.from(digest).toString('hex')).toBe(await source.digest(BIG));
    expect(hub.served.get(BIG)).toBe(BIG_BYTES + 8);
  });

  test.each(['a segment', 'a complete part'])(
    '%s that changes on the disk after its hash fails every use',
    async (kind) => {
      const source = await open();
      const all = { file: BIG, offset: 0, bytes: BIG_BYTES };
      const ignore = (): void => undefined;
      if (kind === 'a segment') await source.partial?.fetchSegments([all], signal);
      else await source.partial?.prefetch([[all]], ignore, signal, ignore);
      const place = source.partial?.locate(all) ?? expect.unreachable();
      await place.checkUnchanged();
      writeFileSync(place.path, 'wrong', { flag: 'r+' });
      // File times advance in steps of a few milliseconds.
      utimesSync(place.path, 1, 1);
      await expect(source.read(BIG, 0, new Uint8Array(8))).rejects.toThrow('QD-2514');
      await expect(place.checkUnchanged()).rejects.toThrow('QD-2514');
      expect(existsSync(place.path)).toBe(false);
    },
  );

  test('a prefetched range can be read at once, and becomes part of the whole file', async () => {
    const source = await open();
    await source.partial?.prefetch(
      [[range]],
      () => undefined,
      signal,
      () => undefined,
    );
    expect(await readsRange(source)).toBe(true);
    expect(named()).not.toContain(BIG);
    await fetchAll(source);
    expect(source.partial?.locate(range)).toBeUndefined();
    expect(await readsRange(source)).toBe(true);
    expect(hub.served.get(BIG)).toBe(BIG_BYTES);
  });

  test('evicting an unfinished file keeps only its header', async () => {
    const source = await open();
    await source.read(BIG, 0, new Uint8Array(3 * MIB));
    await source.partial?.evict(BIG, 8);
    expect(await fetchAll(source, [BIG])).toBe(BIG_BYTES - MIB);
  });
});
