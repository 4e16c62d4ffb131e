/**
 * Goal: nothing wrong of a guest is sealed without a gang; with one, only as often as docs/trust.md says.
 * Method: the real roles with lying kernels, in calm and with all failures; each defence is switched off once.
 *
 * @module-tag long
 */

import { describe, expect, test } from 'vitest';
import { outputFaults } from '../../daemon/roles/shared/faults.ts';
import { FaultError } from '../../proto/fault.ts';
import type { Comparison } from '../../proto/reports/guests.ts';
import { chanceOf, playLiars } from './chances.ts';
import { nothingPlanted, type Plant } from './daemons.ts';
import { calmNetwork } from './fakes/network.ts';
import type { SimulatedGuest, Undo } from './guests.ts';
import { sha256 } from './sha256.ts';
import { type GuestOptions, simulateGuests } from './simulate.ts';

const HONEST: SimulatedGuest[] = [{ owner: 'a' }, { owner: 'b' }];
const CALM = { network: calmNetwork, misfortunes: [], deathAtDisk: undefined, badWrites: 0 };
const seeds = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1);
const liar = (lies: SimulatedGuest['lies'], owner = 'x'): SimulatedGuest => ({ owner, lies });
const inGang = (guest: SimulatedGuest): SimulatedGuest => ({ ...guest, isInGang: true });
const GANG = [inGang(liar(1)), inGang(liar(1, 'y'))];

/** What is wrong with a run, as its user would say it. */
async function complaint(seed: number, options: GuestOptions): Promise<string | undefined> {
  const { violation, simulatedGuests } = await simulateGuests(seed, options);
  const gang = new Set(options.guests.filter(({ isInGang }) => isInGang).map(({ owner }) => owner));
  const inside = [...gang].filter((owner) => !simulatedGuests.entries[owner]?.out);
  // Two owners that nobody has caught can confirm each other.
  if (violation !== undefined)
    return inside.length > 1 && /is wrong from byte|not that of/.test(violation)
      ? undefined
      : violation;
  const wronged = HONEST.find(({ owner }) => simulatedGuests.entries[owner]?.out?.evidence);
  if (wronged !== undefined) return `${wronged.owner} is called a liar`;
  const forged = simulatedGuests.standing.find(({ first }) => /^A+=*$/.test(first.signature));
  return forged && 'a result counts that nobody has signed';
}

describe.each([false, true])('with calibration: %s', (measures) => {
  const count = measures ? 1 : 4;

  test.each(['once', 0.01, 1] as const)(
    'guests that lie %s never corrupt the result, despite other failures',
    async (lies) => {
      for (const guests of [
        [liar(lies), liar(lies, 'y')],
        [inGang(liar(lies)), inGang(liar(lies, 'y'))],
      ]) {
        for (const seed of seeds(count)) {
          const options = { guests: [...HONEST, ...guests], measures };
          expect(await complaint(seed, options), `seed ${seed}`).toBeUndefined();
        }
      }
    },
  );

  test('a guest that goes silent, or sends blocks that it did not sign, does no harm', async () => {
    const guests: SimulatedGuest[] = [
      ...HONEST,
      { owner: 'x', trick: 'silence' },
      { owner: 'y', trick: 'swap' },
    ];
    expect(await complaint(2, { guests, measures })).toBeUndefined();
  });

  test('a lying guest is banned, with both signed results as evidence', async () => {
    const guests = [...HONEST, liar('once')];
    const { violation, simulatedGuests } = await simulateGuests(measures ? 4 : 3, {
      guests,
      measures,
      scenario: CALM,
    });
    expect(violation).toBeUndefined();
    const { first, second, sums } = simulatedGuests.entries['x']?.out?.evidence ?? {};
    expect([first?.invite, second?.invite, sums !== undefined]).toEqual(['x', undefined, measures]);
    expect(first?.units).not.toEqual(second?.units);
  });

  test('two graphics cards with the same bug do not confirm each other', async () => {
    const guests = ['x', 'y', 'z'].map((owner) => ({ owner, hasCardBug: true }));
    const compared: Comparison[] = [];
    const undo: Undo = ({ guestNetwork, offloading }) => {
      // Always another guest, never a member.
      Object.assign(guestNetwork, { draw: () => 0 });
      const keep = offloading.keep.bind(offloading);
      offloading.keep = (comparison) => {
        compared.push(comparison);
        return keep(comparison);
      };
    };
    const { violation } = await simulateGuests(1, { guests, measures, undo, scenario: CALM });
    expect(violation).toBeUndefined();
    expect(compared.some(({ sums }) => (sums !== undefined) === measures)).toBe(true);
    expect(compared.filter(({ isSame, second }) => isSame && second.invite)).toEqual([]);
  });

  test('honest guests confirm each other', async () => {
    const { violation, simulatedGuests } = await simulateGuests(1, {
      guests: HONEST,
      measures,
      scenario: CALM,
    });
    expect(violation).toBeUndefined();
    const byGuests = simulatedGuests.standing.filter(
      (each) => each.second.invite && !!each.sums === measures,
    );
    expect(byGuests.length).toBeGreaterThan(0);
  });
});

/** Guests send other sums than they have signed. @param right gets the digest that each should have */
function swapping(right: WeakMap<Uint8Array, Uint8Array>): Undo {
  return ({ guestNetwork: { network } }) => {
    const { pull } = network;
    network.pull = async (from, blob, into, options) => {
      await pull(from, blob, into, options);
      if (blob.kind !== 'sums') return;
      right.set(into, sha256(into));
      into[11] = (into[11] ?? 0) ^ 1;
    };
  };
}

/** A run ends when a guest is banned, and the next one finds no words. */
const losingWords: Undo = ({ offloading }) => {
  const onNotice = (text: string): void => {
    if (text.includes('are banned')) throw new FaultError(outputFaults.notEnoughDisk);
  };
  Object.assign(offloading.ports, { onNotice });
  const open = offloading.open.bind(offloading);
  offloading.open = async (...wanted) => {
    const guests = await open(...wanted);
    await offloading.forget(offloading.withdrawn);
    return guests;
  };
};

const defences: (GuestOptions & { name: string; off: () => Partial<GuestOptions> })[] = [
  {
    name: 'machines of one invite never confirm each other',
    guests: [...HONEST, inGang(liar('once')), inGang({ owner: 'x' }), inGang({ owner: 'x' })],
    off: () => ({
      undo: ({ guestNetwork }) => Object.assign(guestNetwork, { ownerOf: (peer: string) => peer }),
    }),
  },
  {
    name: 'what rests on the word of a liar is made again',
    guests: [...HONEST, ...GANG],
    off: () => ({
      undo: ({ offloading }) => Object.defineProperty(offloading, 'withdrawn', { value: [] }),
    }),
  },
  {
    name: 'so are its sums',
    guests: [{ owner: 'a' }, ...GANG],
    measures: true,
    off: () => ({
      undo: ({ offloading }) => Object.defineProperty(offloading, 'withdrawn', { value: [] }),
    }),
  },
  {
    name: 'the journals know it without the words',
    guests: [...HONEST, ...GANG],
    undo: losingWords,
    off: () => ({
      plant: {
        ...nothingPlanted,
        assembler: { invalidate: async () => undefined },
      },
    }),
  },
  {
    name: 'signatures are checked',
    guests: [...HONEST, { owner: 'x', trick: 'forgery' }],
    off: () => ({
      undo: ({ guestNetwork }) => Object.assign(guestNetwork, { isSigned: () => true }),
    }),
  },
  {
    name: 'pulled sums are compared with the confirmed digest',
    guests: HONEST,
    measures: true,
    undo: swapping(new WeakMap()),
    off: () => {
      const seeming = new WeakMap<Uint8Array, Uint8Array>();
      const coordinator: Plant['coordinator'] = ({ network, kernels }) => ({
        network,
        kernels: {
          ...kernels,
          sha256: async (bytes) => seeming.get(bytes) ?? kernels.sha256(bytes),
        },
      });
      return { undo: swapping(seeming), plant: { ...nothingPlanted, coordinator } };
    },
  },
  {
    name: 'the second maker is asked',
    guests: [...HONEST, liar('once')],
    off: () => ({
      undo: ({ guestNetwork }) => {
        const { network } = Object.assign(guestNetwork, { isSigned: () => true });
        // Whoever comes second seems to have signed what the first has.
        const { call } = network;
        const firsts = new Map<number, unknown>();
        const echo: typeof call = (to, request, options) =>
          call(to, request, {
            ...options,
            use: (answer) => {
              if (request.kind !== 'lease') return options?.use?.(answer);
              const task = request.tasks[0]?.task ?? 0;
              firsts.set(task, firsts.get(task) ?? answer);
              return options?.use?.(firsts.get(task) as typeof answer);
            },
          });
        Object.assign(network, { call: echo });
      },
    }),
  },
];

test.each(defences)('the simulator finds a violation unless $name', async ({ off, ...options }) => {
  for (const seed of seeds(30)) {
    if ((await complaint(seed, { ...options, scenario: CALM, ...off() })) === undefined) continue;
    return expect(
      await complaint(seed, { ...options, scenario: CALM }),
      `seed ${seed}`,
    ).toBeUndefined();
  }
  expect.fail('no seed fails');
});

test.each(['silence', 'leaving', 'no bytes', 'refusal'] as const)(
  '%s: a guest is excluded after three tasks without a result, unless it declined them',
  async (fail) => {
    const { out } = await playLiars(
      { count: 1, isGang: false, lies: 0, fail, jobMs: 20_000 },
      400,
      1,
    );
    expect(out).toEqual(
      fail === 'refusal' ? [] : ['0 accepted three tasks in a row without returning a result'],
    );
  },
);

describe('among twenty owners', () => {
  test.each(['each', 0.01, 1] as const)(
    'ten liars that do not collude leave no wrong results: %s',
    async (lies) => {
      expect(await chanceOf({ count: 10, isGang: false, lies }, 400, 2)).toBe(0);
    },
  );

  test('colluding guests that can choose their verifier get every false result accepted', async () => {
    expect((await playLiars({ count: 2, isGang: true, lies: 'one', draws: 0 }, 19, 1)).wrong).toBe(
      1,
    );
  });

  test.each([
    { count: 2, each: 0.02 },
    { count: 5, each: 0.3 },
    { count: 10, each: 0.83 },
  ])(
    '$count colluding guests succeed at the rate given in docs/trust.md',
    async ({ count, each }) => {
      const RUNS = 100;
      const noise = (chance: number): number => 3 * Math.sqrt((chance * (1 - chance)) / RUNS);
      const single = (count - 1) / 19;
      const found = await chanceOf({ count, isGang: true, lies: 'one' }, 19, RUNS);
      expect(Math.abs(found - single)).toBeLessThan(noise(single));
      expect(await chanceOf({ count, isGang: true, lies: 'each' }, 19, RUNS)).toBeLessThan(
        each + noise(each),
      );
      expect(await chanceOf({ count, isGang: true, lies: 1 }, 400, 1)).toBe(0);
    },
  );
});
