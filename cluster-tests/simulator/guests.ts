/**
 * Simulated guests: the guests of a simulated run, honest or not, and what the coordinator has for them.
 *
 *   Visitor[] ──▶ the last machines of a Cluster ──▶ who was banned and why, what was confirmed
 *
 * A liar is the real worker with kernels that change a bit, so it signs and sends its lie as its own.
 */

import { withCalls } from '../../daemon/adapters/network/calls.ts';
import type { ForwardKernels, Links, Methods } from '../../daemon/ports/index.ts';
import type { GuestNetwork } from '../../daemon/roles/guests/guest-network.ts';
import { GuestLedger } from '../../daemon/roles/guests/ledger.ts';
import { Offloading } from '../../daemon/roles/guests/offloading.ts';
import { partOfLinks } from '../../daemon/roles/membership/split-links.ts';
import { GuestWorker } from '../../daemon/roles/worker/guest-worker.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { Comparison, GuestLedgerFile } from '../../proto/reports/guests.ts';
import { parseLimits } from '../../proto/requests/limit-options.ts';
import {
  falseSignature,
  type HolderPorts,
  hold,
  isSigned,
  type Life,
  nothingPlanted,
  type StageTools,
} from './daemons.ts';
import { keptFiles, stepOf } from './fakes/durable-files.ts';
import { mixAll } from './fakes/forward.ts';
import { FakeHub } from './fakes/hub.ts';
import type { GeneratedModel } from './model.ts';
import { sha256 } from './sha256.ts';
import type { Process, World } from './world.ts';

export interface SimulatedGuest {
  readonly owner: string;
  /** In one result, or in this share of them. */
  readonly lies?: 'once' | number;
  /** Those of a gang know which results the others have changed, and change them alike. */
  readonly isInGang?: boolean;
  /** Its graphics card changes every result, in the same way as all others with that bug. */
  readonly hasCardBug?: boolean;
  /** It takes work and never answers; it signs the right blocks and sends others; its signature is wrong. */
  readonly trick?: 'silence' | 'swap' | 'forgery';
}

/** Changes what the coordinator has, to switch off a defence. */
export type Undo = (parts: { guestNetwork: GuestNetwork; offloading: Offloading }) => void;

export interface Visits {
  readonly guests: readonly SimulatedGuest[];
  readonly undo?: Undo;
}

export class SimulatedGuests {
  readonly #world: World;
  readonly #all: readonly SimulatedGuest[];
  readonly #first: number;
  readonly #hub: FakeHub;
  readonly #visits: Visits;
  readonly #owners = new Map<PeerId, string>();
  readonly #ledger = new Map<string, Uint8Array>();
  readonly #args = new Map<string, Uint8Array>();
  /** By what is computed: whether the gang has lied in it. Nobody begins a lie as a second maker. */
  readonly #seen = new Map<number, boolean>();
  readonly #lied = new Set<SimulatedGuest>();
  entries: GuestLedgerFile = {};
  /** Of the run that has ended well. */
  standing: readonly Comparison[] = [];

  /** @param machines of the cluster, the coordinator and these included */
  constructor(world: World, model: GeneratedModel, visits: Visits, machines: number) {
    this.#world = world;
    this.#all = visits.guests;
    this.#first = machines - visits.guests.length;
    this.#visits = visits;
    this.#hub = new FakeHub(world, model.files, { flips: 0, calmFromMs: 0 });
  }

  has(machine: number): boolean {
    return machine >= this.#first;
  }

  isGuest(peer: PeerId): boolean {
    return this.#owners.has(peer);
  }

  /** The trusted cluster is slow, so that there is something to help with. */
  equip(
    machine: number,
    name: PeerId,
    { offer }: Pick<Life, 'offer'>,
  ): Pick<Life, 'speed' | 'offer'> {
    const { owner } = this.#all[machine - this.#first] ?? {};
    if (owner === undefined) {
      return {
        speed: { leastMs: 4000, bytesPerMs: 100 },
        offer: { ...offer, threads: 1, bytesPerSecond: 1000, multiplicationsPerSecond: 1000 },
      };
    }
    this.#owners.set(name, owner);
    return {
      speed: { leastMs: this.#world.rng.between(5, 200), bytesPerMs: 10_000 },
      offer: { threads: 1, ramBytes: 2 ** 30, diskBytes: 2 ** 30, bytesPerSecond: 1e10 },
    };
  }

  /** One command of the coordinator's user, which sees no guests in its network. */
  async command(
    { process, network }: Life,
    work: (offloading: Offloading) => Promise<void>,
  ): Promise<void> {
    const { clock } = process;
    const ledger = await GuestLedger.open(keptFiles(this.#ledger, stepOf(process, 'book', 10)));
    this.entries = ledger.entries;
    const guestNetwork = this.#guestNetwork(process, network);
    const args = keptFiles(this.#args, stepOf(process, 'words', 10));
    const offloading = new Offloading({
      ...{
        guestAccess: { ledger, guestNetwork },
        clock,
        sha256,
        measurements: { open: async () => args },
      },
      onNotice: (text) => this.#world.tell(() => `${process.name} says: ${text}`),
    });
    this.#visits.undo?.({ guestNetwork, offloading });
    await offloading.carry(async () => {
      await work(offloading);
      this.standing = offloading.standing;
    });
  }

  /** One `quantd join` of a guest. @returns how many calls it works on */
  async visit(life: Life, tools: StageTools | undefined): Promise<() => number> {
    const { process, network, machine } = life;
    const simulatedGuest = this.#all[machine - this.#first] ?? { owner: '' };
    const guest = await GuestWorker.open({
      limits: () => parseLimits({ agree: ['org/world'] }),
      spendDownload: () => true,
      isGuest: () => true,
      sha256,
      sign: (message) => falseSignature(network.self, message),
      files: keptFiles(new Map()),
      checkHub: () => undefined,
    });
    const fromHub = async () => this.#hub.reader(process);
    return await hold(
      { ...life, network: guest.links(network) },
      {
        plant: { ...nothingPlanted, holder: (ports) => this.#lyingPorts(simulatedGuest, ports) },
        stages: {
          cacheBytes: tools?.cacheBytes ?? 0,
          openOrigin: guest.origin(fromHub, fromHub),
          openForward: (options) => this.#lyingForward(simulatedGuest, tools?.openForward(options)),
        },
        methods: (methods) => tricky(simulatedGuest, guest.methods(methods)),
      },
    );
  }

  #guestNetwork({ clock }: Process, links: Links): GuestNetwork {
    const { rng } = this.#world;
    return {
      network: withCalls(partOfLinks(links, 'guests'), clock),
      ownerOf: (peer) => this.#owners.get(peer),
      ban: async () => undefined,
      isPublic: async () => true,
      draw: () => rng.between(0, 9999) / 10_000,
      sign: (message) => falseSignature(links.self, message),
      isSigned,
    };
  }

  /** @returns the bit that it changes in this result, or 0 */
  #lie(simulatedGuest: SimulatedGuest, input: number, mayUseGpu: boolean): number {
    if (simulatedGuest.hasCardBug) return Number(mayUseGpu);
    const { lies = 0, isInGang = false } = simulatedGuest;
    const known = this.#seen.get(input);
    const wants = lies === 'once' ? !this.#lied.has(simulatedGuest) : this.#world.rng.chance(lies);
    const isLie = known === undefined ? wants : isInGang ? known : lies === 1;
    if (known === undefined) this.#seen.set(input, isLie && isInGang);
    if (!isLie) return 0;
    this.#lied.add(simulatedGuest);
    return isInGang ? 1 : 2 << this.#all.indexOf(simulatedGuest);
  }

  #lyingPorts(simulatedGuest: SimulatedGuest, ports: HolderPorts): HolderPorts {
    const quantize: HolderPorts['kernels']['quantize'] = async (job) => {
      const result = await ports.kernels.quantize(job);
      const into = job.targets[0]?.into ?? new Uint8Array(1);
      into[0] =
        (into[0] ?? 0) ^ this.#lie(simulatedGuest, mixAll([job.source]), job.mayUseGpu === true);
      const digests = job.targets.map((target) => sha256(target.into));
      if (simulatedGuest.trick === 'swap') into[1] = (into[1] ?? 0) ^ 1;
      return result.ok ? { ok: true, digests } : result;
    };
    return { ...ports, kernels: { ...ports.kernels, quantize } };
  }

  #lyingForward(
    simulatedGuest: SimulatedGuest,
    forward: ForwardKernels | undefined,
  ): ForwardKernels {
    if (forward === undefined) throw new Error('this world measures nothing');
    const prepareLayer: ForwardKernels['prepareLayer'] = async (...wanted) => {
      const layer = await forward.prepareLayer(...wanted);
      const run: typeof layer.run = async (job, signal) => {
        const result = await layer.run(job, signal);
        const numbers = [...job.state.values()][0] ?? new Float32Array();
        const input = mixAll([new Uint8Array(numbers.buffer, numbers.byteOffset, 256)]);
        // High enough to change the rounded number.
        if (job.sums)
          job.sums[11] = (job.sums[11] ?? 0) ^ this.#lie(simulatedGuest, input, !job.isCpuOnly);
        return result;
      };
      return { ...layer, run };
    };
    return { ...forward, prepareLayer };
  }
}

function tricky({ trick }: SimulatedGuest, methods: Methods): Methods {
  const { ask, run, lease, stage } = methods;
  if (trick === 'forgery' && lease !== undefined) {
    const signature = new Uint8Array(64);
    const forged: typeof lease.run = (work) =>
      lease.run({ ...work, answer: (made) => work.answer({ ...made, signature }) });
    return { ask, run, stage, lease: { ...lease, run: forged } };
  }
  const silent = {
    most: 64,
    run: ({ signal }: { signal: AbortSignal }) =>
      new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve())),
  };
  return trick === 'silence' ? { ask, run, lease: silent, stage: silent } : methods;
}
