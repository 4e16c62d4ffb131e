/**
 * Both ends of what a coordinator may ask of another machine: to pause, to resume, to tighten its limits, and to clean its data directory.
 *
 *   a request as JSON ──▶ the other machine, which checks the sender's role ──▶ an answer as JSON
 *
 * These are not calls, since a paused machine takes none.
 */

import { FaultError, reasonOf } from '../../proto/fault.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import { distinctName } from '../../proto/reports/cluster.ts';
import {
  bytesHeld,
  type CleanedMachine,
  type CleanReport,
  type CleanRequest,
} from '../../proto/reports/held-data.ts';
import {
  UPKEEP_PROTOCOL,
  type UpkeepAnswer,
  type UpkeepRequest,
  upkeepAnswer,
  upkeepRequest,
} from '../../proto/upkeep-messages.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { clusterFaults } from '../core/membership/faults.ts';
import { cleanName } from '../core/membership/names.ts';
import { upkeepFaults } from './faults.ts';
import type { OwnLimits } from './own-limits.ts';

// Deleting many gigabytes from a slow disk takes a while.
const ANSWER_MS_MAX = 120_000;
// A pause may quote a whole value of --hours.
const TEXT_MAX = 400;

export interface NamedMachine {
  readonly peer: PeerId;
  readonly name: string;
  readonly fingerprint: string;
  readonly isSelf: boolean;
  readonly isConnected: boolean;
}

interface RemoteParts {
  readonly cluster: Cluster;
  readonly own: OwnLimits;
  /** Leaves alone everything outside the data directory. */
  readonly cleanData: (request: CleanRequest) => Promise<CleanReport>;
}

export class RemoteUpkeep {
  readonly #parts: RemoteParts;

  constructor(parts: RemoteParts) {
    this.#parts = parts;
    parts.cluster.requests.answer(UPKEEP_PROTOCOL, async (from, bytes) => {
      const answer = await this.#answer(from, bytes).catch((error: unknown) => ({
        refusal: reasonOf(error),
      }));
      return Buffer.from(JSON.stringify(answer));
    });
  }

  /** @param which a name or a fingerprint, of a member or a guest */
  find(which: string): NamedMachine {
    const { members, guests = [] } = this.#parts.cluster.view();
    const visitors = guests
      .flatMap(({ machines }) => machines)
      .filter(({ state }) => state === 'connected' || state === 'away')
      .map((guest) => ({ ...guest, isSelf: false, isConnected: guest.state === 'connected' }));
    const [machine, another] = [...members, ...visitors].filter(({ name, fingerprint }) =>
      [name, fingerprint].includes(which),
    );
    if (machine === undefined) throw new FaultError(upkeepFaults.noSuchMachine, { why: which });
    if (another !== undefined) throw new FaultError(clusterFaults.ambiguousName, { why: which });
    return machine;
  }

  /** A member that is offline or refuses does not keep the others from being cleaned. */
  cleanMembers({ dryRun, all, olderThanSeconds }: CleanRequest): Promise<CleanedMachine[]> {
    const { cluster } = this.#parts;
    if (!cluster.isCoordinator) throw new FaultError(upkeepFaults.notCoordinator);
    const { members } = cluster.view();
    const cleanOne = async (member: NamedMachine): Promise<CleanedMachine> => {
      const nothing = { name: distinctName(member, members), freedBytes: 0, staysBytes: 0 };
      if (!member.isConnected) return { ...nothing, why: 'it is offline' };
      return await this.ask(member, { kind: 'clean', dryRun, all, olderThanSeconds }).then(
        ({ cleaned }) => ({ ...nothing, ...cleaned }),
        (error: unknown) => ({ ...nothing, why: reasonOf(error) }),
      );
    };
    return Promise.all(members.filter(({ isSelf }) => !isSelf).map(cleanOne));
  }

  /** @throws FaultError if the machine is offline, or refuses */
  async ask({ peer, name, isConnected }: NamedMachine, request: UpkeepRequest) {
    const { cluster } = this.#parts;
    if (!cluster.isCoordinator) throw new FaultError(upkeepFaults.notCoordinator);
    if (!isConnected) throw new FaultError(upkeepFaults.offline, { why: name });
    const signal = AbortSignal.timeout(ANSWER_MS_MAX);
    const { refusal, ...answer } = await cluster.requests
      .ask(peer, UPKEEP_PROTOCOL, Buffer.from(JSON.stringify(request)), signal)
      .then((bytes) => upkeepAnswer.parse(decodeJson(bytes, cleanText)))
      .catch((error: unknown): UpkeepAnswer => ({ refusal: reasonOf(error) }));
    if (refusal === undefined) return answer;
    throw new FaultError(upkeepFaults.refused, { why: `${name}: ${cleanName(refusal, TEXT_MAX)}` });
  }

  async #answer(peer: PeerId, bytes: Uint8Array): Promise<UpkeepAnswer> {
    const { cluster, own, cleanData } = this.#parts;
    const { members, visit } = cluster.view();
    const sender = members.find((member) => member.peer === peer);
    if (sender?.role !== 'coordinator') throw new Error('it takes orders only from a coordinator');
    const request = upkeepRequest.parse(decodeJson(bytes));
    if (request.kind === 'clean') {
      if (visit !== undefined) throw new Error("a guest's disk is its own");
      const { freed, stays } = await cleanData({ ...request, forOthers: false, cluster: false });
      return { cleaned: { freedBytes: bytesHeld(freed), staysBytes: bytesHeld(stays) } };
    }
    const by = { peer, name: sender.name };
    if (request.kind === 'pause') return await own.pause(by, request.seconds);
    if (request.kind === 'resume') return await own.resume(by, request.seconds);
    if (visit !== undefined) throw new Error("a guest's limits are its own");
    return await own.tighten(request.change, sender.name);
  }
}

function decodeJson(bytes: Uint8Array, reviver?: typeof cleanText): unknown {
  return JSON.parse(new TextDecoder().decode(bytes), reviver);
}

/** Every text of an answer may be printed. */
function cleanText(_key: string, value: unknown): unknown {
  return typeof value === 'string' ? cleanName(value, TEXT_MAX) : value;
}
