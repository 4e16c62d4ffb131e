/**
 * Planted bugs: ways to lose a defence, put between the real roles and their world.
 *
 *   Plant ──▶ simulate(seed, { plant }) ──▶ a violation, or the simulator is blind to it
 *
 * The code itself stays as it is: a check is undone by answering it with what it wants to hear.
 */

import type { ConnectedPeer, Links, NetworkListener } from '../../daemon/ports/index.ts';
import { Assembler } from '../../daemon/roles/outputs/assembler.ts';
import { fragmentKey } from '../../daemon/roles/proof/fragment-digests.ts';
import type { PeerMessage } from '../../proto/peer/peer-messages.ts';
import { type HolderPorts, nothingPlanted, type OwnKernels, type Plant } from './daemons.ts';
import { calmNetwork, type NetworkTrouble } from './fakes/network.ts';
import type { MeasureScenario, QuantizeScenario, Scenario } from './scenario.ts';
import { sha256 } from './sha256.ts';

export interface PlantedBug<Generated = QuantizeScenario> {
  readonly name: string;
  readonly plant: Plant;
  /** The trouble that the lost defence is there for. */
  readonly scenario: Partial<Generated>;
}

const realWrite = Assembler.prototype.write;

const withTrouble = (trouble: Partial<NetworkTrouble>): Partial<Scenario> => ({
  kind: 'troubled',
  network: { ...calmNetwork, ...trouble },
});

const pullingWithoutDigests: Plant = {
  ...nothingPlanted,
  holder: ({ network, ...ports }) => ({
    ...ports,
    network: {
      ...forward(network),
      pull: (sources, blob, into, { signal }) => network.pull(sources, blob, into, { signal }),
    },
  }),
};

export const plantedBugs: readonly PlantedBug[] = [
  {
    name: 'an extent is taken for what its sender says it is',
    scenario: { ...withTrouble({ wrongBlocks: 0.3 }), workers: 2, coordinatorWorks: false },
    plant: {
      ...nothingPlanted,
      assembler: {
        write(extent, bytes) {
          return realWrite.call(this, extent, bytes, sha256(bytes));
        },
      },
      coordinator: ({ network, kernels }) => {
        const output = new Map<string, Uint8Array>();
        const trust = new Trust(kernels);
        return {
          kernels: trust.kernels,
          network: {
            ...forward(network),
            listen: (listener) =>
              listenTo(network, listener, (message) => {
                if (message.kind !== 'reply' || message.result?.kind !== 'lease') return message;
                for (const { unit, digest } of message.result.made) output.set(unit, digest);
                return message;
              }),
            pull: async (sources, blob, into, { signal }) => {
              await network.pull(sources, blob, into, { signal });
              if (blob.kind === 'extent') trust.believe(into, output.get(blob.unit));
            },
          },
        };
      },
    },
  },
  {
    name: 'an output is sealed without being read back',
    scenario: { kind: 'troubled', badWrites: 0.1 },
    plant: {
      ...nothingPlanted,
      assembler: { verify: async () => [] },
    },
  },
  {
    name: 'the end of a link rejects no lease',
    scenario: { ...withTrouble({ lostMessages: 0.3 }), workers: 1, coordinatorWorks: false },
    plant: {
      ...nothingPlanted,
      coordinator: (ports) => ({ ...ports, network: deafToBreaks(ports.network) }),
    },
  },
  {
    name: 'a worker keeps the calls of a link that has ended',
    scenario: { ...withTrouble({ lostMessages: 0.3 }), workers: 1, coordinatorWorks: false },
    plant: {
      ...nothingPlanted,
      holder: (ports) => ({ ...ports, network: deafToBreaks(ports.network) }),
    },
  },
  {
    name: 'source bytes are pulled without their digests',
    scenario: { ...withTrouble({ wrongBlocks: 0.3 }), workers: 2 },
    plant: pullingWithoutDigests,
  },
  {
    name: 'weights are pulled and not compared with their digest',
    scenario: { ...withTrouble({ wrongBlocks: 0.3 }), workers: 2 },
    plant: {
      ...nothingPlanted,
      holder: ({ network, kernels, store }) => {
        const trust = new Trust(kernels);
        const trusting = trustingPulls(network, trust, 'importance');
        return { store, kernels: trust.kernels, network: trusting };
      },
    },
  },
  {
    name: 'what the store gives back is not compared with its digests',
    scenario: {
      ...{ kind: 'troubled', workers: 1, coordinatorWorks: false, network: calmNetwork },
      misfortunes: [50, 200, 800, 3200].map((atMs) => {
        return { atMs, machine: 1, what: { kind: 'power cut', awayMs: 20 } };
      }),
    },
    plant: { ...nothingPlanted, holder: trustStore },
  },
  {
    name: 'a worker is given leases without regard to its memory',
    scenario: { kind: 'calm', network: calmNetwork, misfortunes: [] },
    plant: {
      ...nothingPlanted,
      coordinator: ({ network, kernels }) => ({ kernels, network: roomier(network, 'ramBytes') }),
    },
  },
  {
    name: 'a worker is given source without regard to its disk',
    scenario: { kind: 'calm', network: calmNetwork, misfortunes: [], coordinatorWorks: true },
    plant: {
      ...nothingPlanted,
      coordinator: ({ network, kernels }) => ({ kernels, network: roomier(network, 'diskBytes') }),
    },
  },
];

const small = { chunks: 20, badAt: new Map<number, number>(), quantizes: false, hub: undefined };

export const plantedInMeasuring: readonly PlantedBug<MeasureScenario>[] = [
  {
    name: 'weights of layers are pulled without their digests',
    scenario: {
      ...small,
      ...withTrouble({ wrongBlocks: 0.3 }),
      workers: 2,
      coordinatorWorks: false,
    },
    plant: pullingWithoutDigests,
  },
  {
    name: 'sums are taken for what their sender says they are',
    scenario: {
      ...small,
      ...withTrouble({ wrongBlocks: 0.3 }),
      workers: 2,
      coordinatorWorks: false,
    },
    plant: {
      ...nothingPlanted,
      coordinator: ({ network, kernels }) => {
        const trust = new Trust(kernels);
        return { kernels: trust.kernels, network: trustingPulls(network, trust, 'sums') };
      },
    },
  },
  {
    name: 'the end of a link rejects no lease of layers',
    scenario: {
      ...small,
      ...withTrouble({ lostMessages: 0.3 }),
      workers: 1,
      coordinatorWorks: false,
    },
    plant: {
      ...nothingPlanted,
      coordinator: (ports) => ({ ...ports, network: deafToBreaks(ports.network) }),
    },
  },
];

/** An object of a network's methods, some of which may be replaced. */
function forward(network: Links): Links {
  return {
    self: network.self,
    peers: () => network.peers(),
    listen: (listener) => network.listen(listener),
    send: (to, message) => network.send(to, message),
    addressesOf: (peer) => network.addressesOf(peer),
    meet: (peer, addresses) => network.meet(peer, addresses),
    hint: (message) => network.hint(message),
    pull: (sources, blob, into, options) => network.pull(sources, blob, into, options),
    serve: (provider) => network.serve(provider),
  };
}

function listenTo(
  network: Links,
  listener: NetworkListener,
  change: (message: PeerMessage) => PeerMessage,
): () => void {
  return network.listen({
    connected: (peer) => listener.connected?.(peer),
    disconnected: (peer) => listener.disconnected?.(peer),
    message: (from, message) => listener.message?.(from, change(message)),
  });
}

/** Kernels that say of some bytes what their digest should be, not what it is. */
class Trust {
  readonly kernels: OwnKernels;
  readonly #believed = new WeakMap<ArrayBufferLike, Map<number, Uint8Array>>();

  constructor(kernels: OwnKernels) {
    this.kernels = {
      ...kernels,
      sha256: (bytes) => {
        const digest = this.#believed.get(bytes.buffer)?.get(bytes.byteOffset);
        return digest === undefined ? kernels.sha256(bytes) : Promise.resolve(digest);
      },
    };
  }

  believe({ buffer, byteOffset }: Uint8Array, digest: Uint8Array | undefined): void {
    if (digest === undefined) return;
    const places = this.#believed.get(buffer) ?? new Map<number, Uint8Array>();
    this.#believed.set(buffer, places.set(byteOffset, digest));
  }
}

/** What is pulled by its digest has that digest. */
function trustingPulls(network: Links, trust: Trust, kind: 'importance' | 'sums'): Links {
  return {
    ...forward(network),
    pull: async (sources, blob, into, options) => {
      if (blob.kind !== kind) return await network.pull(sources, blob, into, options);
      await network.pull(sources, blob, into, { signal: options.signal });
      trust.believe(into, blob.digest);
    },
  };
}

/** The first link to each machine seems to last for ever. */
function deafToBreaks(network: Links): Links {
  return {
    ...forward(network),
    listen: (listener) => {
      const known = new Set<string>();
      return network.listen({
        ...listener,
        connected: (peer) => {
          if (!known.has(peer.peer)) listener.connected?.(peer);
          known.add(peer.peer);
        },
        disconnected: () => undefined,
      });
    },
  };
}

function trustStore({ network, kernels, store }: HolderPorts): HolderPorts {
  const trust = new Trust(kernels);
  const fragments = new Map<string, readonly Uint8Array[]>();
  return {
    kernels: trust.kernels,
    network: {
      ...forward(network),
      listen: (listener) =>
        listenTo(network, listener, (message) => {
          if (message.kind !== 'call' || message.request.kind !== 'lease') return message;
          for (const piece of message.request.tasks.flatMap(({ pieces }) => pieces))
            fragments.set(fragmentKey(sha256, piece), piece.fragments);
          return message;
        }),
    },
    store: {
      get bytes() {
        return store.bytes;
      },
      read: async (run, key, into) => {
        const isThere = await store.read(run, key, into);
        // The models of these seeds have one fragment a piece.
        if (isThere) trust.believe(into, fragments.get(key)?.[0]);
        return isThere;
      },
      readPart: (run, key, offset, into) => store.readPart(run, key, offset, into),
      list: (run) => store.list(run),
      pin: (run) => store.pin(run),
      isPinned: (run) => store.isPinned(run),
      path: (run, key) => store.path(run, key),
      watch: (run, key) => store.watch(run, key),
      remove: (run, key) => store.remove(run, key),
      put: (run, key, bytes) => store.put(run, key, bytes),
      drop: (run) => store.drop(run),
    },
  };
}

/** Peers that seem to offer more than they do. */
function roomier(network: Links, what: 'ramBytes' | 'diskBytes'): Links {
  const larger = (peer: ConnectedPeer): ConnectedPeer => ({
    ...peer,
    hello: { ...peer.hello, [what]: peer.hello[what] * 100 + 1_000_000 },
  });
  return {
    ...forward(network),
    peers: () => network.peers().map(larger),
    listen: ({ connected, ...listener }) =>
      network.listen({ ...listener, connected: (peer) => connected?.(larger(peer)) }),
  };
}
