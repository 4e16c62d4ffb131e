import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Candidate, nextStep, type OpenRun } from './choose-parties.ts';
import { verdictOf } from './verdict.ts';

const member = (machine: string, computeSeconds: number, more: Partial<Candidate> = {}) => ({
  ...{ machine, owner: undefined, isComputing: false, share: 0, computeSeconds, uploadSeconds: 0 },
  inboundSeconds: 0,
  ...more,
});
const guest = (machine: string, owner: string, more: Partial<Candidate> = {}) =>
  member(machine, 100, { owner, ...more });
const run = (number: number, candidates: Candidate[], more: Partial<OpenRun> = {}): OpenRun => ({
  ...{
    run: number,
    candidates,
    reported: [],
    uploads: [],
    isAccepted: false,
    isInterrupted: false,
  },
  ...more,
});
/** @param seconds by machine: how long its upload still takes */
const uploading = (number: number, seconds: Record<string, number>, idle: Candidate[] = []) => {
  const uploads = Object.entries(seconds).map(([machine, uploadSeconds]) => {
    return { machine, owner: undefined, readyIn: 0, uploadSeconds, inboundSeconds: 0 };
  });
  return run(number, idle, { uploads, isAccepted: true });
};
const start = (number: number, machine: string) => ({ kind: 'start', run: number, machine });
const COMPUTING = { isComputing: true };

test('an idle machine takes a run only if it would finish before a busy one', () => {
  const queue = (slow: Partial<Candidate>) => [
    run(1, [member('fast', 100, COMPUTING)]),
    run(2, [member('fast', 100), member('slow', 150, slow)]),
  ];
  expect(nextStep(queue({}))).toEqual(start(2, 'slow'));
  expect(nextStep(queue({ computeSeconds: 250 }))).toBeUndefined();
  expect(nextStep(queue({ uploadSeconds: 100 }))).toBeUndefined();
});

test('a machine whose link is still busy leaves a run to one that will deliver it sooner', () => {
  const slowLink = { uploadSeconds: 80 };
  const queue = [
    run(1, [member('local', 100, COMPUTING)]),
    run(2, [member('local', 100), guest('a', 'x', slowLink), guest('b', 'y', slowLink)]),
  ];
  expect(nextStep([uploading(0, { b: 110 }), ...queue])).toEqual(start(2, 'a'));
  expect(nextStep([uploading(0, { b: 130 }), ...queue])).toBeUndefined();
  expect(nextStep([uploading(0, { other: 130 }), ...queue])).toEqual(start(2, 'a'));
});

test('an idle machine makes a run again if that is sooner than its upload, and takes the last one', () => {
  const idle = [member('local', 100)];
  expect(nextStep([uploading(1, { a: 120 }, idle)])).toBeUndefined();
  expect(nextStep([uploading(1, { a: 130 }, idle)])).toEqual(start(1, 'local'));
  const queue = [uploading(1, { a: 130 }, idle), uploading(2, { b: 200 }, idle)];
  expect(nextStep(queue)).toEqual(start(2, 'local'));
});

test('the members of a home share the link of the coordinator', () => {
  const queue = (inboundSeconds: number) => {
    const link = { uploadSeconds: 40, inboundSeconds };
    return [
      run(1, [member('local', 90, COMPUTING)]),
      run(2, [member('a', 100, { ...link, ...COMPUTING })]),
      run(3, [member('b', 100, { ...link, ...COMPUTING })]),
      run(4, [member('local', 100), member('c', 100, link)]),
    ];
  };
  expect(nextStep(queue(4))).toEqual(start(4, 'c'));
  expect(nextStep(queue(40))).toBeUndefined();
});

test('guests take a run only with a guest of another invite', () => {
  expect(nextStep([run(1, [guest('a', 'x'), guest('b', 'x')])])).toBeUndefined();
  const others = [guest('b', 'x'), guest('c', 'y')];
  expect(nextStep([run(1, [guest('a', 'x'), ...others])])).toEqual(start(1, 'a'));
  expect(nextStep([run(1, [guest('a', 'x', COMPUTING), ...others])])).toEqual(start(1, 'c'));
  expect(nextStep([run(1, others, { reported: ['x'] })])).toEqual(start(1, 'c'));
});

test('the run of a machine that has left is taken over after the new ones', () => {
  const left = run(1, [member('idle', 100)], { isInterrupted: true });
  expect(nextStep([left, run(2, [member('idle', 100)])])).toEqual(start(2, 'idle'));
  expect(nextStep([left])).toEqual(start(1, 'idle'));
});

test('a machine that comes back resumes if that is sooner, and frees the one that took over', () => {
  const queue = (back: Candidate) => [
    run(1, [member('back', 100)]),
    run(2, [member('taker', 70, { ...COMPUTING, share: 0.3 }), back]),
  ];
  expect(nextStep(queue(member('back', 90, { share: 0.1 })))).toEqual(start(1, 'back'));
  expect(nextStep(queue(member('back', 10, { share: 0.9 })))).toEqual(start(2, 'back'));
  const stop = { kind: 'stop', run: 2, machine: 'taker' };
  expect(nextStep(queue(member('back', 10, { share: 0.9, ...COMPUTING })))).toEqual(stop);
});

test('a redundant machine moves to a run that needs it', () => {
  const pair = [guest('a', 'x', COMPUTING), guest('b', 'y', COMPUTING)];
  const stop = { kind: 'stop', run: 1, machine: 'slow' };
  const slowGuest = guest('slow', 'z', { computeSeconds: 140 });
  const crowded = run(1, [...pair, { ...slowGuest, ...COMPUTING }]);
  const waiting = run(2, [guest('c', 'w', COMPUTING), slowGuest]);
  expect(nextStep([crowded])).toBeUndefined();
  expect(nextStep([crowded, waiting])).toEqual(stop);
  expect(nextStep([run(1, [...pair, slowGuest]), waiting])).toEqual(start(2, 'slow'));

  const withSlowMember = (others: Candidate[]) => [
    run(1, [...others, member('slow', 140, COMPUTING)]),
    run(2, [member('slow', 140)]),
  ];
  expect(nextStep(withSlowMember([member('fast', 100, COMPUTING)]))).toEqual(stop);
  expect(nextStep(withSlowMember(pair))).toBeUndefined();
});

test('scheduling terminates, and never gives a machine two runs', async () => {
  const seconds = fc.integer({ min: 1, max: 400 });
  const machine = fc.record({
    owner: fc.constantFrom(undefined, 'x', 'y', 'z'),
    computeSeconds: seconds,
    uploadSeconds: seconds,
    inboundSeconds: fc.nat(100),
    share: fc.constantFrom(0, 0.2, 0.7),
    runNumber: fc.nat(6),
  });
  const settles = fc.property(fc.array(machine, { maxLength: 8 }), (machines) => {
    const numbers = [1, 2, 3];
    const runOf = new Map(machines.map(({ runNumber }, at) => [`m${at}`, runNumber]));
    const candidatesOf = (number: number) =>
      machines.map((one, at) => {
        const isComputing = runOf.get(`m${at}`) === number;
        const share = one.runNumber === number ? one.share : 0;
        const computeSeconds = (1 - share) * number * one.computeSeconds;
        return { ...one, machine: `m${at}`, share, computeSeconds, isComputing };
      });
    for (let count = 0; count < 100; count++) {
      const step = nextStep(numbers.map((number) => run(number, candidatesOf(number))));
      if (step === undefined) return true;
      if (step.kind === 'start') expect(numbers).not.toContain(runOf.get(step.machine));
      runOf.set(step.machine, step.kind === 'start' ? step.run : 0);
    }
    return false;
  });
  await fc.assert(settles, { numRuns: 500 });
});

test('a result needs guests of two invites or a trusted machine, and a guest majority settles no dispute', () => {
  const [x, y, z] = ['x', 'y', 'z'].map((owner) => ({ owner, digest: owner === 'z' ? '2' : '1' }));
  if (!x || !y || !z) throw new Error('three guests');
  expect(verdictOf([x, { ...x }])).toEqual({ kind: 'open' });
  expect(verdictOf([x, y])).toMatchObject({ kind: 'accepted', right: [x, y] });
  expect(verdictOf([x, z, y])).toEqual({ kind: 'disputed' });
  const trusted = { owner: undefined, digest: '2' };
  expect(verdictOf([x, y, z, trusted])).toMatchObject({ decider: trusted, right: [z, trusted] });
});
