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
import type { Capacity, Speeds } from '../../core/spread/solo-work.ts';
import type { ConnectedPeer, Network } from '../../ports/index.ts';
import { Mutex } from '../../util/mutex.ts';
import { DEFAULT_BANDWIDTH, guestLine } from '../guests/guest-network.ts';
import type { GuestPorts } from '../guests/offloading.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { isWorking, LOCAL_PEER } from '../shared/offers.ts';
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
  /** Aborted when its link ends. */
  readonly away: AbortSignal;
  /** @param agreed the limits of a guest */
  capacity(agreed?: Agreed): Capacity;
  /** Only for a guest. Resolves once its user has agreed, and it is not paused. */
  ask?(ask: Ask, onPart: (part: Agreed) => void, signal: AbortSignal): Promise<Agreed>;
  build(
    task: Task,
    onProgress: (progress: AssignProgress) => void,
    signal: AbortSignal,
  ): Promise<AssignResult>;
  read(blob: AssignedBlob, signal: AbortSignal): Promise<Uint8Array>;
  forget(run: RunId): Promise<void>;
}

export type PoolPorts = Pick<RunPorts, 'network' | 'machine' | 'offer'> & GuestPorts;

const UNLIMITED = Number.POSITIVE_INFINITY;
// Nobody has measured how fast a hub is, so it counts the same for every machine without a limit.
const HUB_BYTES_PER_SECOND = DEFAULT_BANDWIDTH.toBytesPerSecond;

export class Pool {
  readonly machines = new Map<PeerId, Machine>();
  readonly close: () => void;

  constructor(ports: PoolPorts, builder: Builder, onChange: () => void) {
    const { guestNetwork } = ports.guestAccess ?? {};
    if (ports.offer.bytesPerSecond > 0)
      this.machines.set(LOCAL_PEER, localMachine(ports.machine, ports.offer, builder));
    const stops = [ports.network(), guestNetwork?.network].map((network) => {
      const links = new Map<PeerId, AbortController>();
      return network?.listen({
        connected: (connected) => {
          const { peer, role } = connected;
          const owner = guestNetwork?.ownerOf(peer);
          if (!isWorking(connected) || (role === 'guest' && owner === undefined)) return;
          const link = new AbortController();
          links.set(peer, link);
          this.machines.set(peer, remoteMachine(network, connected, owner, link.signal));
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
      for (const stop of stops) stop?.();
    };
  }
}

/** It has no limits here: the run streams its source, or reports what is missing. */
function localMachine(name: string, speeds: Speeds, builder: Builder): Machine {
  const line = { toBytesPerSecond: HUB_BYTES_PER_SECOND, fromBytesPerSecond: UNLIMITED };
  return {
    ...{ peer: LOCAL_PEER, name, owner: undefined, away: new AbortController().signal },
    capacity: () => ({ ...speeds, diskBytes: UNLIMITED, ramBytes: UNLIMITED, line }),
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

function remoteMachine(
  network: Network,
  connected: ConnectedPeer,
  owner: string | undefined,
  away: AbortSignal,
): Machine {
  const { peer, hello, link } = connected;
  const pull: Machine['read'] = async (blob, signal) => {
    const into = new Uint8Array(blob.bytes);
    await network.pull([peer], blob, into, { signal: AbortSignal.any([signal, away]) });
    return into;
  };
  const member: Machine = {
    ...{ peer, name: cleanName(hello.name), owner, away, read: pull },
    capacity: (agreed) => ({
      ...hello,
      ramBytes: hello.ramBytesMax ?? hello.ramBytes,
      line: agreed
        ? guestLine(connected, agreed)
        : { ...link(), toBytesPerSecond: HUB_BYTES_PER_SECOND },
    }),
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
  if (owner === undefined) return member;
  // On a slow line, pulls in parallel would time out.
  const pulls = new Mutex();
  return {
    ...member,
    ask: (ask, onPart, signal) => network.call(peer, ask, { signal, onPart }),
    read: (blob, signal) => pulls.run(() => pull(blob, signal)),
  };
}
