/**
 * Describes what each machine is doing, or why it is idle.
 *
 *   members, their usage, the run's stage and snapshot ──▶ machineLines ──▶ a line each
 */

import type { EstimatedPeer } from '../../../proto/events/estimate.ts';
import { stageLabels } from '../../../proto/events/stage-labels.ts';
import type { Usage } from '../../../proto/peer/peer-messages.ts';
import type { ClusterView, MemberView, NearbyView } from '../../../proto/reports/cluster.ts';
import type { GuestView, VisitView } from '../../../proto/reports/guests.ts';
import type { MachineLine } from '../../../proto/reports/overview.ts';
import type { Activity } from './snapshot.ts';

export interface RunNow {
  /** Undefined before its first one, and between two. */
  readonly stage: string | undefined;
  /** Undefined in a stage that the run's machine carries out alone. */
  readonly activities: ReadonlyMap<string, Activity> | undefined;
  readonly needs: readonly EstimatedPeer[];
}

/** A whole run that a machine computes alone. */
export interface MachineRun {
  readonly run: number;
  readonly repository: string;
  readonly stage: string | undefined;
}

export interface MachineFacts {
  readonly cluster: Omit<ClusterView, 'fingerprint' | 'listens' | 'mdns'>;
  readonly usageOf: (member: MemberView) => Omit<Usage, 'kind' | 'wantsOverview'> | undefined;
  readonly run: RunNow | undefined;
  /** By peer, and `local` for this machine; empty unless runs are spread. */
  readonly machineRuns?: ReadonlyMap<string, MachineRun>;
}

/** `since` is set where the facts know it. */
export type UntimedLine = Omit<MachineLine, 'since'> & { readonly since?: string };
type Standing = Pick<UntimedLine, 'state' | 'why' | 'since' | 'isPaused'>;

// A machine that has work but computes for less than this share of its time is waiting.
const WORKING_SHARE = 0.15;
// Starting a daemon, or serving its page, stays below this.
const BUSY_SHARE = 0.6;

export function machineLines(facts: MachineFacts): UntimedLine[] {
  const { members, guests = [], nearby, offers } = facts.cluster;
  return [
    ...members.map((member) => memberLine(member, facts)),
    ...guests.flatMap(({ machines }) => machines.flatMap((guest) => guestLine(guest, facts))),
    ...nearby.map((machine) => askingLine(machine, 'is asking to join')),
    ...offers.map((machine) => askingLine(machine, 'invites this machine into its cluster')),
  ];
}

const activities = {
  working: 'is working',
  paused: 'is paused',
  'not agreed': 'is waiting for its user to agree',
} as const;

/** None for one that has left or was banned. Guests do not report their usage. */
function guestLine(guest: GuestView, { machineRuns }: MachineFacts): UntimedLine[] {
  const { name, fingerprint, state, activity, pause, done, confirmed, cards } = guest;
  if (state === 'left' || state === 'out') return [];
  const line = {
    name,
    fingerprint,
    cards,
    isLeaving: false,
    mayApprove: false,
    memory: {},
    disk: {},
  };
  const why = `has finished ${done} results, of which ${confirmed} are confirmed`;
  if (state === 'away')
    return [{ ...line, state, why: `is a guest, and not connected; it ${why}` }];
  if (pause !== undefined) return [{ ...line, state: 'guest', why: `is paused ${pause}` }];
  const own = machineRuns?.get(guest.peer);
  if (own !== undefined) return [{ ...line, state: 'guest', why: runText(own) }];
  if (activity === undefined) return [{ ...line, state: 'guest', why }];
  return [{ ...line, state: 'guest', why: `${activities[activity]}${done ? `; it ${why}` : ''}` }];
}

function runText({ run, repository, stage }: MachineRun): string {
  return `run ${run}, ${repository}: ${stageLabels(stage)}`;
}

/** Undefined unless machines have whole runs. */
function spreadStanding(
  { isSelf, peer }: MemberView,
  { machineRuns }: MachineFacts,
): Standing | undefined {
  if (!machineRuns?.size) return undefined;
  const own = machineRuns.get(isSelf ? 'local' : peer);
  if (own !== undefined) return { state: 'works', why: runText(own) };
  if (isSelf) return { state: 'works', why: 'coordinating the runs' };
  return { state: 'idle', why: 'no run is left that it could finish first' };
}

function visitStanding({ asked }: VisitView, isComputing: boolean): Standing {
  const [first] = asked;
  if (isComputing) return { state: 'works', why: 'computing as a guest' };
  if (first === undefined) return { state: 'idle', why: 'has nothing to compute at the moment' };
  return { state: 'waits', why: `its user has not agreed to help with ${first.repository} yet` };
}

function askingLine({ name, fingerprint, isApproved, why }: NearbyView, asks: string): UntimedLine {
  const approved = 'is approved here, and its owner must approve there too';
  return {
    ...{ name, fingerprint, state: 'asks', isLeaving: false, memory: {}, disk: {} },
    why:
      why !== undefined ? `${asks}, and cannot be reached: ${why}` : isApproved ? approved : asks,
    mayApprove: !isApproved && why === undefined,
  };
}

function memberLine(member: MemberView, facts: MachineFacts): UntimedLine {
  const { name, fingerprint, isSelf, isConnected } = member;
  const usage = isConnected ? facts.usageOf(member) : undefined;
  const needs = facts.run?.needs.find((one) => (one.isLocal ? isSelf : one.name === name));
  const needed = isConnected ? needs : undefined;
  // The outputs of a run are written where its user says, not in the offered space.
  const offered = isSelf && needed ? (needed.diskOffered ?? undefined) : member.diskBytes;
  return {
    ...{ name, fingerprint, isLeaving: usage?.isLeaving ?? false, mayApprove: false },
    ...(isConnected
      ? (pauseStanding(member) ??
        spreadStanding(member, facts) ??
        standingOf(member, usage?.computing, facts))
      : absenceOf(member)),
    memory: {
      offered: member.ramBytesMax ?? member.ramBytes,
      used: usage?.memoryBytes,
      needed: needed?.ramBytes,
    },
    disk: { offered, used: usage?.diskBytes, needed: needed?.diskBytes },
    cards: member.cards,
  };
}

function pauseStanding({ pause }: MemberView): Standing | undefined {
  return pause === undefined
    ? undefined
    : { state: 'waits', why: `is paused ${pause}`, isPaused: true };
}

function absenceOf({ why, lastSeen }: MemberView): Standing {
  const known = lastSeen === undefined ? 'has not connected yet' : 'has disconnected';
  const reason = why === undefined ? known : `${known}: ${why}`;
  return { state: 'away', why: reason, since: lastSeen };
}

function standingOf(
  member: MemberView,
  computing: number | undefined,
  { run, cluster, usageOf }: MachineFacts,
): Standing {
  const waits = (why: string): Standing => ({ state: 'waits', why });
  const { isSelf, threads } = member;
  if (run === undefined) return idleStanding(member, computing, cluster);
  const stage = stageLabels(run.stage);
  if (isSelf && (run.activities === undefined || threads === 0)) {
    const why = run.activities === undefined ? stage : 'coordinating the run';
    return { state: 'works', why };
  }
  if (!isSelf && cluster.state !== 'coordinator' && !run.activities?.has(member.peer))
    return waits('has no part in this run');
  if (threads === 0) return waits('is set not to compute');
  if (run.activities === undefined) return waits(`${cluster.name} is ${stage}`);
  const activityOf = (one: MemberView) => run.activities?.get(one.isSelf ? 'local' : one.peer);
  const computes = (one: MemberView): boolean =>
    activityOf(one)?.work !== undefined && (usageOf(one)?.computing ?? 1) >= WORKING_SHARE;
  const activity = activityOf(member);
  if (activity?.work !== undefined && computes(member))
    return { state: 'works', why: activity.work };
  // The machines cannot all be waiting for one another: if none computes, this one prepares or sends their work.
  if (isSelf && !cluster.members.some((other) => other.isConnected && computes(other)))
    return { state: 'works', why: 'coordinating the run' };
  return waits(activity?.waitsFor ?? 'has no part in this run');
}

const OUTSIDE: Partial<Record<ClusterView['state'], string>> = {
  nearby: 'is waiting for a coordinator to admit it',
  revoked: 'was removed from its cluster',
};

function idleStanding(
  { isSelf, role }: MemberView,
  computing: number | undefined,
  { state, visit }: MachineFacts['cluster'],
): Standing {
  if (isSelf && visit) return visitStanding(visit, (computing ?? 0) >= WORKING_SHARE);
  if (!isSelf && state !== 'coordinator')
    return { state: 'waits', why: 'is connected; only the coordinator knows more' };
  // Otherwise a worker shows what its coordinator says.
  const outside =
    OUTSIDE[state] ?? (role === 'worker' ? 'its coordinator is not responding' : undefined);
  if (isSelf && outside !== undefined) return { state: 'waits', why: outside };
  // A member may start its own runs.
  if (!isSelf && computing !== undefined && computing >= BUSY_SHARE)
    return { state: 'works', why: 'computing, but not for a run of this machine' };
  return { state: 'idle', why: 'ready for work' };
}
