import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type HomesRequest, placeHomes, stagesUpTo, ubatchHint, withWorkAhead } from './homes.ts';
import type { StagePeer } from './stages.ts';
import { byteSeconds } from './task-costs.ts';

// A dense model of 24 layers and 24 GB, on machines of 8 cores.
const travel = { state: 16_384, inputs: 0, sums: 0 };
const layers = Array.from({ length: 24 }, () => ({
  sourceBytes: 1e9,
  multiplications: 5e8,
  travel,
}));
const GIGABIT = 110e6;

function requestOf(links: readonly number[], tokens: number): HomesRequest {
  const machine = { speed: 3e11, spaceBytes: 1e12, holds: () => false };
  const workers = links.map((speed, at): StagePeer => {
    const lan = { toBytesPerSecond: speed, fromBytesPerSecond: speed };
    return { ...machine, peer: `worker ${at}`, isLocal: false, lan };
  });
  const peers = [{ ...machine, peer: 'local', isLocal: true }, ...workers];
  return { layers, mayCut: () => true, peers, left: { groups: 1, tokens }, byteSeconds: 1.5e-9 };
}

const sharesOf = (request: HomesRequest): number[] =>
  placeHomes(request).stages.map(({ from, to }) => to - from);

test('in one short pass, a machine that gets its weights later gets fewer layers', () => {
  const shares = sharesOf(requestOf([GIGABIT, GIGABIT, GIGABIT], 8000));
  expect(shares).toHaveLength(4);
  expect(shares).toEqual(shares.toSorted((a, b) => b - a));
  expect(shares[0]).toBeGreaterThanOrEqual(2 * (shares[3] ?? 0));
});

test('with much work ahead, the shares are equal', () => {
  const ahead = { tokens: 200_000, quantizing: 5000, returned: 1 };
  expect(sharesOf({ ...requestOf([GIGABIT, GIGABIT, GIGABIT], 8000), ahead })).toEqual([
    6, 6, 6, 6,
  ]);
});

test('a short first pass is placed for the stages after it, whichever comes first', () => {
  const pass = requestOf([GIGABIT, GIGABIT, GIGABIT], 500);
  const work = { ...pass, searchTokens: 0, scoreTokens: 0, quantizing: 0, returned: 0 };
  const later = 200_000;
  expect(sharesOf(pass)[0]).toBeGreaterThan(12);
  expect(sharesOf(withWorkAhead(pass, { ...work, searchTokens: later }, 'measure'))).toEqual([
    6, 6, 6, 6,
  ]);
  expect(sharesOf(withWorkAhead(pass, { ...work, measureTokens: later }, 'search'))).toEqual([
    6, 6, 6, 6,
  ]);
});

test('the machines whose layers most probes skip get more of them', () => {
  const pass = requestOf([GIGABIT, GIGABIT, GIGABIT], 500);
  const searchSkips = layers.map((_, layer) => (layer < 16 ? 0.5 : 0));
  const work = { ...pass, searchTokens: 400_000, scoreTokens: 0, quantizing: 0, returned: 0 };
  expect(sharesOf(withWorkAhead(pass, { ...work, searchSkips }, 'search'))).toEqual([8, 8, 4, 4]);
});

test('a window with a short pass is shared out if its blocks are refined', () => {
  const pass = requestOf([GIGABIT, GIGABIT, GIGABIT], 50);
  const window = { ...pass, layers: layers.slice(0, 8), firstLayer: 4 };
  const work = { ...window, searchTokens: 0, scoreTokens: 50, quantizing: 0, returned: 0 };
  const refined = { ...work, quantizing: 10_000, returned: 0.25 };
  expect(sharesOf(withWorkAhead(pass, work, 'measure'))).toEqual([4]);
  expect(sharesOf(withWorkAhead(pass, refined, 'measure'))).toEqual([1, 1, 1, 1]);
});

test('a coordinator that computes more slowly than it offers gives layers away', () => {
  const request = requestOf([2e6, 2e6, 2e6], 8000);
  expect(sharesOf(request)).toEqual([24]);
  expect(sharesOf({ ...request, slowdown: 20 }).length).toBeGreaterThan(1);
});

test('noise in the speed that a machine has measured does not change the shares', () => {
  const ahead = { tokens: 60_000, quantizing: 5000, returned: 1 };
  const request = { ...requestOf([GIGABIT, GIGABIT, GIGABIT], 8000), ahead };
  for (const noisy of request.peers) {
    const peers = request.peers.map((peer) =>
      peer === noisy ? { ...peer, speed: 0.7 * peer.speed } : peer,
    );
    expect(sharesOf({ ...request, peers })).toEqual(sharesOf(request));
  }
});

test('a slower coordinator has the first layers, so that the embeddings stay on it', () => {
  const ahead = { tokens: 200_000, quantizing: 5000, returned: 1 };
  const { peers, ...request } = requestOf([GIGABIT, GIGABIT, GIGABIT], 8000);
  const slowed = peers.map((peer) => (peer.isLocal ? { ...peer, speed: 0.6 * peer.speed } : peer));
  for (const heavy of layers.keys()) {
    const uneven = layers.with(heavy, { sourceBytes: 1e9, multiplications: 5.4e8, travel });
    const { stages } = placeHomes({ ...request, layers: uneven, peers: slowed, ahead });
    expect(stages[0]?.peers).toEqual(['local']);
  }
});

test('a machine whose link is too slow gets no layers, and is named', () => {
  const { stages, linkBound } = placeHomes(requestOf([GIGABIT, 1e6, GIGABIT], 8000));
  expect(stages.flatMap(({ peers }) => peers)).toEqual(['local', 'worker 0', 'worker 2']);
  expect(linkBound).toEqual(['worker 1']);
  expect(sharesOf(requestOf([1e6, 1e6], 8000))).toEqual([24]);
});

// The machines and the models of scripts/bench/bench-home.mjs. Over Wi-Fi, sharing made both runs slower.
test.each([
  [
    'release',
    16,
    [4.76e6, 2e6, 1024],
    23_000,
    { tokens: 118_000, quantizing: 8700, returned: 1.4 },
  ],
  ['imatrix', 30, [7.08e6, 3.54e6, 2304], 6720, undefined],
] as const)(
  "the benchmark's %s is distributed over Ethernet, but not over Wi-Fi",
  (_, length, sizes, tokens, ahead) => {
    const [sourceBytes, multiplications, state] = sizes;
    const layer = { sourceBytes, multiplications, travel: { state, inputs: 0, sums: 0 } };
    const placedAt = (link: number) => {
      const { peers, ...request } = requestOf([link, link, link], tokens);
      return placeHomes({
        ...{ ...request, ahead, byteSeconds: byteSeconds(115e6) },
        layers: Array.from({ length }, () => layer),
        peers: peers.map((peer) => ({ ...peer, speed: 27e9 })),
      });
    };
    expect(placedAt(3.2e6).stages.length).toBeGreaterThan(1);
    for (const wifi of [0.6e6, 0.7e6, 0.75e6]) {
      expect(placedAt(wifi).stages).toEqual([{ from: 0, to: length, peers: ['local'] }]);
      expect(placedAt(wifi).linkBound).toHaveLength(3);
    }
  },
);

test('machines that download their own weights get equal shares', () => {
  const request = { ...requestOf([GIGABIT, GIGABIT, GIGABIT], 8000), workersDownload: true };
  expect(sharesOf(request)).toEqual([6, 6, 6, 6]);
});

test('a slow link is used if the coordinator does not compute', () => {
  const { peers, ...request } = requestOf([1e6, 1e6], 8000);
  const idle = peers.map((peer) => (peer.isLocal ? { ...peer, speed: 0 } : peer));
  expect(placeHomes({ ...request, peers: idle }).unplaced).toBeUndefined();
});

test('every layer has one home, whatever the links', async () => {
  const links = fc.array(fc.integer({ min: 1e5, max: 1e10 }), { maxLength: 7 });
  await fc.assert(
    fc.property(links, fc.integer({ min: 0, max: 1e6 }), (speeds, tokens) => {
      const { stages } = placeHomes(requestOf(speeds, tokens));
      expect([0, ...stages.map(({ to }) => to)]).toEqual([...stages.map(({ from }) => from), 24]);
      expect(new Set(stages.flatMap(({ peers }) => peers)).size).toBe(stages.length);
    }),
    { numRuns: 20 },
  );
});

test('the output head is placed with the last layer, unless it has its own home', () => {
  const stages = [
    { from: 0, to: 4, peers: ['a'] },
    { from: 4, to: 5, peers: ['b'] },
  ];
  expect(stagesUpTo(stages, 4)).toEqual(stages.slice(0, 1));
  expect(stagesUpTo(stages, 6).at(-1)).toEqual({ from: 4, to: 6, peers: ['b'] });
});

test('micro-batches are smaller than a group only where a pipeline would otherwise be empty', () => {
  expect(ubatchHint({ chunks: 70, positions: 512 }, 4, 16)).toBe(2);
  expect(ubatchHint({ chunks: 16, positions: 64 }, 4, 16)).toBe(4);
  expect(ubatchHint({ chunks: 70, positions: 512 }, 1, 16)).toBeUndefined();
  expect(ubatchHint({ chunks: 700, positions: 512 }, 4, 16)).toBe(8);
  expect(ubatchHint({ chunks: 7000, positions: 512 }, 4, 16)).toBeUndefined();
});
