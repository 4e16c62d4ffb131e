/**
 * Goal: a benchmark runs once, and again whenever its result may no longer hold.
 * Method: daemons that share a file in memory, with a date and a probe that the test sets.
 */

import { expect, test, vi } from 'vitest';
import { SpeedCache, type Speeds } from './speed-cache.ts';

const HOUR_MS = 3_600_000;

function makeMachine() {
  const state = {
    file: undefined as Uint8Array | undefined,
    name: '0.10.0, avx2, 2',
    probeSeconds: 1,
    hours: 1000,
    isFull: false,
  };
  const probe = vi.fn(async () => ({ seconds: state.probeSeconds, crowding: 1 }));
  const startDaemon = (): SpeedCache =>
    new SpeedCache({
      files: {
        read: async () => state.file,
        write: async (_, bytes) => {
          if (state.isFull) throw new Error('no space left on device');
          state.file = bytes;
        },
      },
      describeMachine: () => state.name,
      probe,
      date: () => new Date(state.hours * HOUR_MS),
    });
  /** The answer of a new daemon, if a benchmark would now take these seconds. */
  const ask = (seconds: number | undefined, kind: Exclude<keyof Speeds, 'probe'> = 'cpuSeconds') =>
    startDaemon().use((speeds) => speeds[kind](kind, async () => seconds));
  return { state, probe, startDaemon, ask };
}

test('another build, processor or number of threads has times of its own', async () => {
  const { state, ask } = makeMachine();
  const { name } = state;
  expect([await ask(10), await ask(20)]).toEqual([10, 10]);
  state.name = '0.10.0, avx512, 2';
  expect(await ask(5)).toBe(5);
  state.name = name;
  expect(await ask(20)).toBe(10);
});

test('a slower processor scales the remembered times, but not the time of a disk', async () => {
  const { state, ask } = makeMachine();
  await ask(10);
  await ask(7, 'diskSeconds');
  state.probeSeconds = 2;
  expect([await ask(99), await ask(99, 'diskSeconds')]).toEqual([20, 7]);
});

test('a benchmark that ran on a slowed processor is repeated when the processor is faster', async () => {
  const { state, ask } = makeMachine();
  await ask(10);
  state.probeSeconds = 0.9;
  expect(await ask(99)).toBeCloseTo(9);
  state.probeSeconds = 0.5;
  expect([await ask(3), await ask(99)]).toEqual([3, 3]);
});

test.each([
  ['cpuSeconds', 7 * 24],
  ['diskSeconds', 1],
] as const)('%s expire after %i hours, and when the clock is set back', async (kind, hours) => {
  const { state, ask } = makeMachine();
  await ask(10, kind);
  state.hours += hours - 0.5;
  expect(await ask(20, kind)).toBe(10);
  state.hours += 0.5;
  expect(await ask(20, kind)).toBe(20);
  state.hours -= 0.5;
  expect(await ask(30, kind)).toBe(30);
});

test.each<[string, (text: string) => string]>([
  ['is cut short', (text) => text.slice(0, -9)],
  ['has another form', () => '{"speeds":1}'],
  ['has a negative time', (text) => text.replace(':10', ':-10')],
  ['has an infinite time', (text) => text.replace(':10', ':1e999')],
])('a file that %s is replaced', async (_, damage) => {
  const { state, ask } = makeMachine();
  await ask(10);
  state.file = new TextEncoder().encode(damage(new TextDecoder().decode(state.file)));
  expect([await ask(20), await ask(30)]).toEqual([20, 20]);
});

test('a full disk and a benchmark without a result store nothing', async () => {
  const { state, ask } = makeMachine();
  expect(await ask(undefined)).toBeUndefined();
  state.isFull = true;
  expect([await ask(10), await ask(20)]).toEqual([10, 20]);
});

test("simultaneous estimates share a probe, and keep each other's benchmarks", async () => {
  const { state, probe, startDaemon } = makeMachine();
  const daemon = startDaemon();
  const askBoth = (seconds: number) =>
    Promise.all(
      ['a', 'b'].map((key) => daemon.use((speeds) => speeds.cpuSeconds(key, async () => seconds))),
    );
  await askBoth(10);
  expect(probe).toHaveBeenCalledTimes(1);
  state.hours += 0.01;
  expect(await askBoth(20)).toEqual([10, 10]);
  expect(probe).toHaveBeenCalledTimes(2);
});
