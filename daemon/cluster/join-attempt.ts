/**
 * Asks a token's coordinator to admit this machine.
 *
 *   InviteToken ──▶ a node without a port ──▶ /quantd/join/1 ──▶ this machine is a member
 *
 * The node knows only the coordinator, and ends with the attempt.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { FaultError, reasonOf } from '../../proto/fault.ts';
import { WINDOWS_FIREWALL_HINT } from '../../proto/system/firewall.ts';
import { DialError } from '../adapters/network/dial-error.ts';
import type { PeerNode } from '../adapters/network/peer-node.ts';
import { isDhtAddress } from '../core/membership/address.ts';
import { joinFaults } from '../core/membership/faults.ts';
import type { AdmitRecord } from '../core/membership/records.ts';
import type { InviteToken } from '../core/membership/token.ts';
import { adoptAnswer, joinRequest } from '../roles/membership/joining.ts';
import type { Membership } from '../roles/membership/membership.ts';
import { JOIN_PROTOCOL, type NodeBasis, type StartNode, serviceTag } from './cluster-node.ts';

// After this many silent attempts the user wants to know what to do.
const ATTEMPTS_MAX = 2;
const ATTEMPT_MS_MAX = 6000;
/** Each attempt continues the hole punching of the last, which may take half a minute. */
const PUNCH_ATTEMPTS_MAX = 9;
const PAUSE_MS = 500;
/** A coordinator has room for few strangers at a time, and turns the others away as it does a used-up invite. */
const SHUT_ATTEMPTS_MAX = 4;
const SHUT_PAUSE_MS = 1000;
/** A coordinator that is there but busy, as when many machines start together, gets this long. */
const BUSY_MS_MAX = 60_000;

interface JoinOptions {
  readonly membership: Membership;
  readonly startNode: StartNode;
  readonly basis: NodeBasis;
  readonly mdns: boolean;
  readonly name: string;
  /** This quantd's version; the coordinator must have the same. */
  readonly version: string;
}

/** @throws FaultError of joinFaults */
export async function attemptJoin(options: JoinOptions, token: InviteToken): Promise<AdmitRecord> {
  const { membership, startNode, basis, name, version } = options;
  const node = await startNode({
    ...basis,
    networkKeys: [{ epoch: token.epoch, key: token.networkKey }],
    listen: [],
    // A token without addresses is for a coordinator in the local network.
    mdns: options.mdns || token.addresses.length === 0,
    serviceTag: serviceTag(membership, token.cluster),
    roleOf: () => undefined,
    admitsStrangers: () => false,
  });
  try {
    const answer = await askRepeatedly(
      node,
      token,
      joinRequest(membership, token, { name, version }),
    );
    return await adoptAnswer(membership, token, answer);
  } finally {
    await node.stop();
  }
}

/** Asking again does no harm: the coordinator counts each peer once for an invite. */
async function askRepeatedly(
  node: PeerNode,
  token: InviteToken,
  request: Uint8Array,
): Promise<Uint8Array> {
  const target = { peer: token.coordinator, addresses: token.addresses };
  const startMs = performance.now();
  let isBusy = false;
  for (let attempts = 1; ; attempts++) {
    const signal = AbortSignal.timeout(ATTEMPT_MS_MAX);
    try {
      return await node.ask(target, JOIN_PROTOCOL, request, signal);
    } catch (error) {
      const cause = error instanceof Error ? error.cause : undefined;
      const dialled = cause instanceof DialError ? cause : undefined;
      // A dial ends before the attempt does, so a timeout means that the coordinator was reached.
      isBusy ||= dialled?.isBusy ?? signal.aborted;
      const { most, pauseMs } = patienceWith(dialled, token, isBusy);
      const isWaiting = isBusy && performance.now() - startMs < BUSY_MS_MAX;
      if (attempts >= most && !isWaiting) throw unreachable(error, token);
      await delay(pauseMs);
    }
  }
}

function patienceWith(
  dialled: DialError | undefined,
  token: InviteToken,
  isBusy: boolean,
): { most: number; pauseMs: number } {
  if (dialled?.isUnderWay ?? token.addresses.some(isDhtAddress))
    return { most: PUNCH_ATTEMPTS_MAX, pauseMs: PAUSE_MS };
  if (dialled?.obstacles.has('shut') === false && !isBusy)
    return { most: ATTEMPTS_MAX, pauseMs: PAUSE_MS };
  // With jitter, so that those refused together do not come back together.
  return { most: SHUT_ATTEMPTS_MAX, pauseMs: SHUT_PAUSE_MS * (1 + Math.random()) };
}

/** Tells the owner what to check, by what happened at each address. */
function unreachable(error: unknown, { addresses }: InviteToken): FaultError {
  const cause = error instanceof Error ? error.cause : undefined;
  if (!(cause instanceof DialError)) {
    const where = addresses.join(', ') || 'the local network';
    const why = reasonOf(error);
    return new FaultError(joinFaults.unreachable, { why: `${where}: ${why}` });
  }
  const { obstacles } = cause;
  if (addresses.every(isDhtAddress)) {
    const { hint = 'is that machine online? If it is, try again' } = cause;
    return new FaultError(joinFaults.unreachable, { why: cause.message, hint }, { cause });
  }
  const here = obstacles.has('shut')
    ? 'the invite is used up, revoked or older than the network key; create a new one there: quantd invite'
    : obstacles.has('closed')
      ? 'start quantd up --lan there; if it is running, its port has changed: create a new invite with quantd invite'
      : `is it running, on this network, and does its firewall allow TCP port ${portOf(addresses)}? If it runs Windows, ${WINDOWS_FIREWALL_HINT}. For a container or WSL, use the address of its host: quantd join TOKEN --at HOST:PORT`;
  const elsewhere = 'if it is on another network: quantd join TOKEN --internet. If not: ';
  const hint = obstacles.has('unasked') ? elsewhere + here : here;
  return new FaultError(joinFaults.unreachable, { why: cause.message, hint }, { cause });
}

function portOf(addresses: readonly string[]): string {
  return addresses[0]?.split('/')[4] ?? '';
}
