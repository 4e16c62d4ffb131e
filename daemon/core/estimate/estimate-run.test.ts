/** Checks what an estimate reports for particular machines, disks and sources. */

import { expect, test } from 'vitest';
import { cardOf } from '../../../cluster-tests/simulator/speeds.ts';
import {
  COLUMNS,
  cpuAlone,
  estimateRun,
  MIB,
  measuring,
  requestOf,
  type TypeChoice,
  type Types,
} from '../../../cluster-tests/support/estimate-requests.ts';
import { RESERVE_BYTES } from './fit.ts';
import type { EstimateRequest } from './request.ts';

test('layers are distributed by matmul speed, not by quantization speed', () => {
  const layers = { layerRows: Array.from({ length: 9 }, () => 1000), types: ['Q4_K'] as Types };
  const withSpace = { name: '', leasesMax: 4, memoryBytes: 4096 * MIB, diskBytes: 4096 * MIB };
  const requested = { embeddingRows: 1, chunks: 160, freeBytes: 4096 * MIB, ...layers };
  const offers = [1e8, 1e8].map((speed) => ({ ...withSpace, speed }));
  const request = requestOf({ ...requested, offers });
  const rates = [1e10, 3.5e10];
  const peers = request.peers.map((peer, at) => ({
    ...peer,
    devices: cpuAlone(peer.speed, 2 * (rates[at] ?? 0)),
  }));
  const work = 1000 * COLUMNS * 512;
  // Two layers and seven; and the first group through both.
  const longest = Math.max(2 / 1e10, 7 / 3.5e10) * work * 160;
  const fill = Math.min(2 / 1e10, 7 / 3.5e10) * work * 8;
  expect(measuring({ ...request, peers })).toBeCloseTo(longest + fill, 6);
});

test('a card takes the layers that it can run, and a slow machine is told why it gets none', () => {
  const offer = {
    name: '',
    leasesMax: 4,
    memoryBytes: 4096 * MIB,
    diskBytes: 4096 * MIB,
    speed: 1e8,
  };
  const requested = { ...one, layerRows: Array(32).fill(100), chunks: 160 };
  const alone = measuring(requestOf({ ...requested, offers: [offer] }));
  const request = requestOf({ ...requested, offers: [offer, offer] });
  const peers = request.peers.map(({ devices: { cpu }, ...peer }) => {
    return { ...peer, devices: { cpu, cards: peer.isLocal ? [cardOf(10, cpu)] : [] } };
  });
  const withShare = (cardShare: number): EstimateRequest => {
    return {
      ...request,
      peers,
      measuring: request.measuring && { ...request.measuring, cardShare },
    };
  };
  expect(measuring(withShare(1))).toBeCloseTo(alone / 10);
  expect(estimateRun(withShare(1))).toMatchObject({
    weak: [{ name: 'box 1', why: expect.stringContaining('so much slower') }],
    basis: expect.arrayContaining(['on card']),
  });
  expect(estimateRun(withShare(0))).toEqual(estimateRun(request));
});

const one: TypeChoice = {
  layerRows: [1024, 1024],
  embeddingRows: 1024,
  types: ['Q8_0', 'Q4_K'],
  offers: [{ name: '', leasesMax: 4, memoryBytes: 4096 * MIB, diskBytes: 0, speed: 1e8 }],
  chunks: 0,
  freeBytes: 4096 * MIB,
};

test('the head of a pass is not listed as a layer', () => {
  const request = {
    ...requestOf({ ...one, layerRows: [1024, 1024, 1024], chunks: 16 }),
    layers: 2,
  };
  expect(estimateRun(request).peers).toMatchObject([{ layers: { from: 0, to: 2 } }]);
});

// 3 × 8 MiB: as Q8_0 12.75 MiB, as Q4_K 6.75.
test('reports a full disk, and suggests what to leave out', () => {
  const request = requestOf({ ...one, freeBytes: RESERVE_BYTES + 10 * MIB });
  const [fault] = estimateRun(request).faults;
  expect(fault).toMatchObject({ code: 'QD-6401' });
  expect(fault?.remedies).toEqual([
    { kind: 'room', bytes: 10 * MIB },
    { kind: 'fewer-types', names: ['Q8_0'] },
  ]);
});

test('outputs spread over the cluster need space on some machine, not necessarily this one', () => {
  const [nas = one.offers[0]] = one.offers;
  if (nas === undefined) throw new Error('there is a machine');
  const box = { ...nas, diskBytes: 100 * MIB };
  const request = requestOf({ ...one, offers: [nas, box, box], freeBytes: 0 });
  expect(estimateRun(request).faults).toMatchObject([{ code: 'QD-6401' }]);
  const spread = estimateRun({ ...request, isSpread: true });
  expect(spread.faults).toEqual([]);
  const disks = spread.peers.map(({ isLocal, diskBytes, fetchBytes }) => {
    expect(isLocal && diskBytes > 0).toBe(false);
    return diskBytes - fetchBytes;
  });
  expect(disks.reduce((sum, bytes) => sum + bytes, 0)).toBe(spread.outputBytes);
  // 12.75 MiB are the larger of the two, beside a share of the source.
  const small = { ...nas, diskBytes: 20 * MIB };
  const tight = requestOf({ ...one, offers: [nas, small], freeBytes: RESERVE_BYTES });
  const [fault] = estimateRun({ ...tight, isSpread: true }).faults;
  expect(fault).toMatchObject({ code: 'QD-6401', why: expect.stringContaining('on any machine') });
  expect(fault?.remedies.map(({ kind }) => kind)).toContain('room');
  // Nor is there what has to stay free here.
  const full = { ...tight, space: { freeBytes: 0, allocatedBytes: 0 } };
  const more = estimateRun({ ...full, isSpread: true }).faults[0]?.remedies ?? [];
  expect(more).toContainEqual({ kind: 'room', bytes: expect.any(Number) });
});

test('files that an earlier run has left on the disk count as made', () => {
  const request = requestOf({ ...one, freeBytes: RESERVE_BYTES });
  const space = { freeBytes: RESERVE_BYTES, allocatedBytes: 20 * MIB };
  expect(estimateRun(request).faults).toHaveLength(1);
  expect(estimateRun({ ...request, space }).faults).toEqual([]);
});

test('the estimate includes the time to download from a hub', () => {
  const request = requestOf(one);
  const { stages, seconds, downloadBytes } = estimateRun({ ...request, downloadBytes: 22e6 });
  expect(stages[0]).toEqual({ stage: 'download', seconds: 2 });
  expect(downloadBytes).toBe(22e6);
  expect(seconds).toBeCloseTo(2 + (estimateRun(request).seconds ?? 0), 9);
});

test('the machines of one network share their connection to the hub', () => {
  const [nas = one.offers[0]] = one.offers;
  if (nas === undefined) throw new Error('there is a machine');
  const alike = { ...nas, memoryBytes: 4096 * MIB, diskBytes: 4096 * MIB, speed: 1e8 };
  const layerRows = [2000, 2000, 2000, 2000];
  const two = requestOf({ ...one, chunks: 0, layerRows, offers: [alike, alike] });
  const request = { ...two, downloadBytes: 22e6 };
  const together = estimateRun(request);
  const apart = estimateRun({ ...request, workersDownload: true });
  const largest = Math.max(...apart.peers.map(({ share }) => share));
  expect(largest).toBeLessThan(0.9);
  expect(apart.stages[0]).toEqual({ stage: 'download', seconds: 2 });
  expect(together.stages[0]).toEqual({ stage: 'download', seconds: 2 });
  expect([together.fetchBytes > 0, apart.fetchBytes]).toEqual([true, 0]);
  const held = apart.peers.reduce((sum, { fetchBytes }) => sum + fetchBytes, 0);
  expect(held).toBe(apart.sourceBytes);
  // Measured before, each has the weights of its layers, and they cross no network between machines.
  const measuring = {
    ...requestOf({ ...one, chunks: 32, layerRows, offers: [alike, alike] }),
    downloadBytes: 22e6,
  };
  const measured = estimateRun({ ...measuring, workersDownload: true });
  expect(measured.peers.reduce((sum, { fetchBytes }) => sum + fetchBytes, 0)).toBe(
    measured.sourceBytes,
  );
  expect(measured.stages.map(({ stage }) => stage)).not.toContain('fetch');
  const link = { toBytesPerSecond: 110e6, fromBytesPerSecond: 110e6 };
  const peers = measuring.peers.map((peer) => (peer.isLocal ? peer : { ...peer, link }));
  expect(estimateRun({ ...measuring, peers }).stages.map(({ stage }) => stage)).toContain('fetch');
});

test('reports insufficient memory with the amount needed, and why a machine is too weak', () => {
  const [nas = one.offers[0]] = one.offers;
  if (nas === undefined) throw new Error('there is a machine');
  const small = { ...nas, memoryBytes: 10 * MIB, diskBytes: 4096 * MIB };
  const request = requestOf({ ...one, offers: [nas, small, { ...small, memoryBytes: 64 * MIB }] });
  const { weak, peers, faults } = estimateRun(request);
  expect(weak).toEqual([
    {
      name: 'box 1',
      why: 'it offers 10.0 MiB of RAM, the smallest task needs 14.5 MiB',
    },
  ]);
  expect(peers.map(({ name }) => name)).toEqual(['box 0', 'box 2']);
  expect(faults).toEqual([]);
  const alone = estimateRun(requestOf({ ...one, offers: [small] }));
  expect(alone.faults[0]).toMatchObject({
    code: 'QD-6404',
    remedies: [{ kind: 'ram', name: 'box 0', bytes: 15 * MIB }],
  });
});

test('row groups that fit on no disk give QD-6402 and no time estimate', () => {
  const [nas = one.offers[0]] = one.offers;
  if (nas === undefined) throw new Error('there is a machine');
  const box = { ...nas, leasesMax: 3, memoryBytes: 64 * MIB, diskBytes: 30 * MIB };
  const offers = [{ ...nas, speed: 0 }, { ...box, speed: 1e9 }, box];
  // 52.7 MiB of 60, in pieces of up to 8.
  const rows = { layerRows: [1, 2898, 2899], embeddingRows: 942 };
  const estimate = estimateRun(requestOf({ ...one, ...rows, types: ['Q2_K'], offers }));
  expect(estimate.faults).toMatchObject([{ code: 'QD-6402' }]);
  expect(estimate.seconds).toBeNull();
});

test('a coordinator that does not compute needs workers', () => {
  const [nas = one.offers[0]] = one.offers;
  if (nas === undefined) throw new Error('there is a machine');
  const away = { ...nas, speed: 0 };
  const nobody = estimateRun(requestOf({ ...one, offers: [away] }));
  expect(nobody.faults).toMatchObject([{ code: 'QD-6403' }]);
  expect(nobody.faults[0]?.remedies.map(({ kind }) => kind)).toEqual(['machine', 'compute-here']);
  const full = estimateRun(requestOf({ ...one, offers: [away, { ...nas, diskBytes: 8 * MIB }] }));
  expect(full.faults).toMatchObject([
    { code: 'QD-6402', why: 'there is space for all but 16.0 MiB' },
  ]);
  expect(full.faults[0]?.remedies).toContainEqual({ kind: 'disk', name: 'box 1', bytes: 16 * MIB });
});

test('a machine across the internet measures whole groups, or is reported as unused', () => {
  const withSpace = {
    name: '',
    leasesMax: 4,
    memoryBytes: 4096 * MIB,
    diskBytes: 4096 * MIB,
    speed: 1e8,
  };
  const layers = { layerRows: Array.from({ length: 9 }, () => 1000), types: ['Q4_K'] as Types };
  const requested = { ...layers, embeddingRows: 1, chunks: 1600, freeBytes: 4096 * MIB };
  const alone = requestOf({ ...requested, offers: [withSpace] });
  const with_ = (bytesPerSecond: number): EstimateRequest => {
    const request = requestOf({ ...requested, offers: [withSpace, withSpace] });
    const link = { toBytesPerSecond: bytesPerSecond, fromBytesPerSecond: bytesPerSecond };
    return {
      ...request,
      peers: request.peers.map((peer, at) => (at === 0 ? peer : { ...peer, link, isFar: true })),
    };
  };
  const fast = estimateRun(with_(1e8));
  expect(fast.weak).toEqual([]);
  expect(fast.peers.map((peer) => peer.layers)).toEqual([
    { from: 0, to: 9 },
    { from: 0, to: 9 },
  ]);
  expect(measuring(with_(1e8))).toBeLessThan(0.55 * measuring(alone));
  const slow = estimateRun(with_(1e3));
  expect(slow.weak).toEqual([{ name: 'box 1', why: expect.stringContaining('internet') }]);
  expect(measuring(with_(1e3))).toBeCloseTo(measuring(alone), 6);
});

test('a stream is faster on a cluster only if a window has a layer for several machines', () => {
  const offer = {
    name: '',
    leasesMax: 4,
    memoryBytes: 4096 * MIB,
    speed: 1e8,
    diskBytes: 4096 * MIB,
  };
  const { peers, ...request } = requestOf({
    ...{ layerRows: Array(8).fill(2000), embeddingRows: 1, types: ['Q4_K'], chunks: 200 },
    ...{ offers: Array(4).fill(offer), freeBytes: 4096 * MIB },
  });
  const alone = { ...request, peers: peers.slice(0, 1) };
  const measuring = (to: number): number => {
    const tensors = request.plan.tasks.map((task) => task.tensor);
    const first = { to, tensors: tensors.filter(({ name }) => Number(name.split('.')[1]) < to) };
    const { stages } = estimateRun({ ...alone, windowed: { first, transfers: 1, peers } });
    return stages.find(({ stage }) => stage === 'measure')?.seconds ?? 0;
  };
  const one = estimateRun(alone).stages.find(({ stage }) => stage === 'measure')?.seconds ?? 0;
  expect(measuring(1)).toBeCloseTo(one);
  expect(measuring(4)).toBeLessThan(one / 3);
  expect(measuring(4)).toBeGreaterThanOrEqual(one / 4);
});
