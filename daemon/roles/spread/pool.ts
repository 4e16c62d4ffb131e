/**
 * The machines that can take a whole run: this one, the trusted members and the guests.
 *
 *   links ──▶ a Machine for each connection, which builds, serves and forgets assignments
 */

import type {
  Agreed,
  Ask,
  Assign,
  AssignedBlob,
  AssignProgress,
  AssignResult,
  PeerId,
  RunId,
} from '../../../proto/peer/peer-messages.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { cleanName } from '../../core/membership/names.ts';
import type { Capacity } from '../../core/spread/solo-work.ts';
import type { ConnectedPeer, Network } from '../../ports/index.ts';
import { Semaphore } from '../../util/semaphore.ts';
import type { Watchers } from '../../util/watchers.ts';
import { DEFAULT_BANDWIDTH, guestLine } from '../guests/guest-network.ts';
import type { GuestPorts } from '../guests/offloading.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { devicesOf, isWorking, LOCAL_PEER } from '../shared/offers.ts';
import type { Builder } from './builder.ts';

/** A run as its machines get it. */
export interface Task {
  readonly id: RunId;
  readonly assign: Assign;
  /** The user's own access, which never leaves this machine. */
  readonly hub: HubAccess | undefined;
  readonly readText: (sha256: string) => Promise<Uint8Array>;
}

export interface Machine {
  readonly peer: PeerId;
  readonly name: string;
  /** The invite of a guest; undefined for a trusted machine. */
  readonly owner: string | undefined;
  /** Whether it is a member in this machine's home. */
  readonly isNear: boolean;
  /** Aborted when its link ends, or it pauses. */
  readonly away: AbortSignal;
  capacity(): Capacity;
  /** Only for a guest. Resolves once its user has agreed. */
  ask?(ask: Ask, onPart: () => void, signal: AbortSignal): Promise<Agreed>;
  build(
    task: Task,
    onProgress: (progress: AssignProgress) => void,
    signal: AbortSignal,
  ): Promise<AssignResult>;
  read(blob: AssignedBlob, signal: AbortSignal): Promise<Uint8Array>;
  forget(run: RunId): Promise<void>;
}

export interface OwnPause {
  readonly isPaused: () => boolean;
  readonly changes: Pick<Watchers, 'add'>;
}

export type PoolPorts = Pick<RunPorts, 'network' | 'machine' | 'offer' | 'clock'> & GuestPorts;

const UNLIMITED = Number.POSITIVE_INFINITY;
// Nobody has measured how fast a hub is, so it counts the same for every machine without a limit.
const HUB_BYTES_PER_SECOND = DEFAULT_BANDWIDTH.toBytesPerSecond;
// The time of fewer bytes is mostly latency.
const TIMED_BYTES_MIN = 1024 * 1024;

export class Pool {
  readonly machines = new Map<PeerId, Machine>();
  readonly close: () => void;

  constructor(ports: PoolPorts, builder: Builder, ownPause: OwnPause, onChange: () => void) {
    const { guestNetwork } = ports.guestAccess ?? {};
    const stopFollowing = this.#followLocal(ports, builder, ownPause, onChange);
    const stops = [ports.network(), guestNetwork?.network].map((network) => {
      const links = new Map<PeerId, AbortController>();
      return network?.listen({
        connected: (connected) => {
          const { peer, role } = connected;
          const owner = guestNetwork?.ownerOf(peer);
          if (!isWorking(connected) || (role === 'guest' && owner === undefined)) return;
          const link = new AbortController();
          links.set(peer, link);
          const member = memberMachine(network, connected, link.signal);
          const parts = { network, connected, clock: ports.clock };
          this.machines.set(peer, owner ? guestMachine(member, owner, parts) : member);
          onChange();
        },
        disconnected: (peer) => {
          this.machines.delete(peer);
          links.get(peer)?.abort();
          onChange();
        },
      });
    });
    this.close = () => {
      stopFollowing();
      for (const stop of stops) stop?.();
    };
  }

  /** While this machine is paused, it is absent like any other. */
  #followLocal(ports: PoolPorts, builder: Builder, ownPause: OwnPause, onChange: () => void) {
    let present: AbortController | undefined;
    const follow = (): void => {
      if (ownPause.isPaused() || ports.offer.bytesPerSecond === 0) {
        this.machines.delete(LOCAL_PEER);
        present?.abort();
        present = undefined;
      } else if (present === undefined) {
        present = new AbortController();
        this.machines.set(LOCAL_PEER, localMachine(ports, builder, present.signal));
      }
    };
    follow();
    return ownPause.changes.add(() => {
      follow();
      onChange();
    });
  }
}

/** It has no limits here: the run streams its source, or reports what is missing. */
function localMachine(ports: PoolPorts, builder: Builder, away: AbortSignal): Machine {
  const { machine: name, offer: speeds } = ports;
  const line = { toBytesPerSecond: HUB_BYTES_PER_SECOND, fromBytesPerSecond: UNLIMITED };
  return {
    peer: LOCAL_PEER,
    name,
    owner: undefined,
    isNear: false,
    away,
    capacity: () => ({
      ...speeds,
      cards: devicesOf(speeds).cards,
      diskBytes: UNLIMITED,
      ramBytes: UNLIMITED,
      line,
    }),
    build: ({ assign, hub, readText }, onProgress, signal) =>
      builder.build({
        ...{ caller: LOCAL_PEER, assign, hub, ports: {}, onProgress, signal },
        readText: ({ sha256 }) => readText(sha256),
      }),
    read: async (blob) => {
      const bytes = await builder.read(LOCAL_PEER, blob, 0, blob.bytes);
      if (bytes === undefined) throw new Error('the file is gone');
      return bytes;
    },
    forget: (run) => builder.remove(LOCAL_PEER, run),
  };
}

function memberMachine(network: Network, connected: ConnectedPeer, away: AbortSignal): Machine {
  const { peer, hello, link, isFar, bandwidth } = connected;
  const hubSpeed = (): number =>
    Math.min(HUB_BYTES_PER_SECOND, Math.max(1, bandwidth?.().download ?? UNLIMITED));
  return {
    ...{ peer, name: cleanName(hello.name), owner: undefined, isNear: !isFar, away },
    capacity: () => ({
      ...hello,
      cards: devicesOf(connected).cards,
      ramBytes: hello.ramBytesMax ?? hello.ramBytes,
      line: { ...link(), toBytesPerSecond: hubSpeed() },
    }),
    read: async (blob, signal) => {
      const into = new Uint8Array(blob.bytes);
      await network.pull([peer], blob, into, { signal: AbortSignal.any([signal, away]) });
      return into;
    },
    build: async ({ assign }, onProgress, signal) => {
      const { result } = await network.call(peer, assign, {
        signal,
        onPart: ({ progress }) => progress && onProgress(progress),
      });
      if (result === undefined) throw new Error('its answer has no result');
      return result;
    },
    forget: async (run) => void (await network.call(peer, { kind: 'unassign', run })),
  };
}

interface GuestParts extends Pick<PoolPorts, 'clock'> {
  readonly network: Network;
  readonly connected: ConnectedPeer;
}

/** A guest's link is not probed, so its speed is that of its uploads so far. */
function guestMachine(
  member: Machine,
  owner: string,
  { network, connected, clock }: GuestParts,
): Machine {
  // On a slow line, pulls in parallel would time out.
  const pulls = new Semaphore(1);
  // One run after the other: the last may yet be overtaken, and then none of it need travel.
  const ranks = new Map<RunId, number>();
  const pulled = { bytes: 0, ms: 0 };
  return {
    ...member,
    owner,
    isNear: false,
    capacity: () => {
      const line = guestLine(connected);
      const isTimed = pulled.bytes >= TIMED_BYTES_MIN && pulled.ms > 0;
      const measured = isTimed && { fromBytesPerSecond: (1000 * pulled.bytes) / pulled.ms };
      return { ...member.capacity(), cards: [], line: { ...line, ...measured } };
    },
    // Two graphics cards with the same driver bug would confirm each other.
    build: (task, ...rest) =>
      member.build({ ...task, assign: { ...task.assign, isCpuOnly: true } }, ...rest),
    ask: (ask, onPart, signal) => network.call(member.peer, ask, { signal, onPart }),
    read: async (blob, signal) => {
      if (!ranks.has(blob.run)) ranks.set(blob.run, ranks.size);
      const release = await pulls.take(1, ranks.get(blob.run), signal);
      const startMs = clock.now();
      const bytes = await member.read(blob, signal).finally(release);
      pulled.bytes += bytes.length;
      pulled.ms += clock.now() - startMs;
      return bytes;
    },
  };
}
