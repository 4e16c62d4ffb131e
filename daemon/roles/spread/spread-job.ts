/** What the machines have done for one spread run, and how it looks to `core/spread/choose-parties.ts`. */

import type { Report, StageName } from '../../../proto/events/events.ts';
import { isStageName } from '../../../proto/events/stage-labels.ts';
import type {
  Agreed,
  Ask,
  AssignProgress,
  AssignResult,
  PeerId,
} from '../../../proto/peer/peer-messages.ts';
import type { Candidate, OpenRun } from '../../core/spread/choose-parties.ts';
import type { Paces } from '../../core/spread/paces.ts';
import { remakesQuickBlocks } from '../../core/spread/quick-blocks.ts';
import { computeSeconds, fitsOn, type SoloWork, shareAt } from '../../core/spread/solo-work.ts';
import { type Reported, verdictOf } from '../../core/spread/verdict.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import type { Machine, Task } from './pool.ts';

export interface JobParts extends Task {
  /** Its number in the queue. */
  readonly run: number;
  readonly work: SoloWork;
  /** Undefined if guests cannot help. */
  readonly ask: Ask | undefined;
  /** By peer: how far each machine has got, also for an earlier daemon. */
  readonly shares: Map<PeerId, number>;
  /** Called when a share has grown. */
  readonly onShare: (share: number) => void;
  readonly report: Report;
}

/** A finished run on a machine's disk. */
export interface PartyResult extends Reported, Pick<Machine, 'peer' | 'name'> {
  readonly result: AssignResult;
  readonly credit: string | undefined;
  readonly finishedMs: number;
}

export interface Attempt {
  readonly machine: Machine;
  readonly stop: AbortController;
  readonly startMs: number;
  /** Whether the machine has had this run before. */
  readonly isResumed: boolean;
  stage?: StageName;
}

// A guest's progress is its own claim, so one that takes this much longer than estimated counts as stuck.
const OVERDUE_FACTOR = 3;
const OVERDUE_SECONDS = 60;

/** Two guests send half each. */
const sendersWith = ({ owner }: Machine): number => (owner === undefined ? 1 : 2);

export class SpreadJob {
  readonly parts: JobParts;
  readonly attempts = new Map<PeerId, Attempt>();
  readonly results = new Map<PeerId, PartyResult>();
  /** The guests whose users have agreed, on their current links. */
  readonly agreed = new WeakMap<Machine, Agreed>();
  /** Machines that cannot make this run. */
  readonly unable = new Set<PeerId>();
  /** Set once guests have agreed on something that is not a release of the source. */
  needsTrusted = false;
  /** The machines that send the result that counts, while it is being collected. */
  senders: ReadonlySet<PeerId> | undefined;
  /** What they still have to send together; undefined until they have begun. */
  bytesLeft: number | undefined;
  #reportedNames = '';

  constructor(parts: JobParts) {
    this.parts = parts;
  }

  get takesGuests(): boolean {
    const ofGuests = [...this.results.values()].filter(({ owner }) => owner !== undefined);
    const isDisputed = verdictOf(ofGuests).kind === 'disputed';
    const isOpen = !this.needsTrusted && !isDisputed && this.senders === undefined;
    return this.parts.ask !== undefined && isOpen;
  }

  /** Whether the machine could make this run, once its user has agreed. */
  suits(machine: Machine): boolean {
    const { peer, owner } = machine;
    if (this.unable.has(peer) || this.results.has(peer)) return false;
    return (owner === undefined || this.takesGuests) && fitsOn(this.parts.work, machine.capacity());
  }

  /** @param available the machines that may start a run, now or after their current one */
  toOpenRun(available: readonly Machine[], paces: Paces, nowMs: number): OpenRun {
    const { run, shares } = this.parts;
    const others = available
      .filter((machine) => !this.attempts.has(machine.peer) && this.suits(machine))
      .filter((machine) => machine.owner === undefined || this.agreed.has(machine));
    const machines = [...[...this.attempts.values()].map(({ machine }) => machine), ...others];
    const results = this.takesGuests ? [...this.results.values()] : [];
    // Results that agree but are out of reach need one more machine, to send the files.
    const reported = results.flatMap(({ owner }) => owner ?? []).slice(0, 1);
    return {
      run,
      candidates: machines.map((machine) => this.#toCandidate(machine, available, paces, nowMs)),
      reported,
      uploads: this.#toUploads(available, nowMs),
      isAccepted: this.senders !== undefined,
      isInterrupted: [...shares.keys()].some((peer) => !machines.some((one) => one.peer === peer)),
    };
  }

  /** For the whole run, before its pace is known. */
  estimateSeconds(machine: Machine): number {
    return computeSeconds(this.parts.work, machine.capacity());
  }

  /** @param local undefined if the coordinator has no threads */
  remakesQuickBlocks(sender: Machine, local: Machine | undefined): boolean {
    // In one home, the source would come over the same link as the upload.
    if (local === undefined || sender.isNear) return false;
    const upload = sendersWith(sender) * this.#uploadRate(sender);
    const download = local.capacity().line.toBytesPerSecond;
    return remakesQuickBlocks(this.parts.work, { upload, download });
  }

  #uploadRate(machine: Machine): number {
    return machine.capacity().line.fromBytesPerSecond;
  }

  #toUploads(available: readonly Machine[], nowMs: number): OpenRun['uploads'] {
    return available.flatMap((machine) => {
      const result = this.results.get(machine.peer);
      if (result === undefined || this.senders?.has(machine.peer) === false) return [];
      return { ...this.#toUpload(machine, available), readyIn: (result.finishedMs - nowMs) / 1000 };
    });
  }

  #toUpload(machine: Machine, available: readonly Machine[]) {
    const { outputBytes, quickBytes } = this.parts.work;
    const rateOf = (one: Machine): number => this.#uploadRate(one);
    const local = available.find(({ peer }) => peer === LOCAL_PEER);
    const whole = outputBytes - (this.remakesQuickBlocks(machine, local) ? quickBytes : 0);
    const bytes = (this.bytesLeft ?? whole) / sendersWith(machine);
    // The coordinator's link is at least as fast as that of any machine in its home.
    const inboundRate = Math.max(...available.filter(({ isNear }) => isNear).map(rateOf));
    return {
      machine: machine.peer,
      owner: machine.owner,
      uploadSeconds: bytes / rateOf(machine),
      inboundSeconds: machine.isNear ? bytes / Math.max(inboundRate, rateOf(machine)) : 0,
    };
  }

  #toCandidate(
    machine: Machine,
    available: readonly Machine[],
    paces: Paces,
    nowMs: number,
  ): Candidate {
    const { peer, owner } = machine;
    const whole = this.estimateSeconds(machine);
    const share = this.parts.shares.get(peer) ?? 0;
    const attempt = this.attempts.get(peer);
    const spent = attempt && owner !== undefined ? (nowMs - attempt.startMs) / 1000 : 0;
    const overdue = spent - OVERDUE_FACTOR * whole - OVERDUE_SECONDS;
    return {
      ...this.#toUpload(machine, available),
      ...{ share, isComputing: attempt !== undefined },
      computeSeconds: Math.max((1 - share) * whole * paces.of(peer), overdue),
    };
  }

  /** The user sees the progress of the machine that is furthest behind. */
  noteProgress(attempt: Attempt, { stage, done, total, perSecond }: AssignProgress): void {
    const { work, shares, onShare, report } = this.parts;
    const { peer } = attempt.machine;
    if (!isStageName(stage)) return;
    attempt.stage = stage;
    const share = Math.max(shares.get(peer) ?? 0, shareAt(work, stage, done, total));
    shares.set(peer, share);
    onShare(share);
    if (this.senders !== undefined) return;
    if ([...this.attempts.keys()].some((other) => (shares.get(other) ?? 0) < share)) return;
    const bytesDone = Math.min(done, total);
    const seconds = Math.round((total - bytesDone) / perSecond);
    const stageSecondsLeft = Number.isSafeInteger(seconds) ? seconds : undefined;
    const figures = { bytesDone, bytesTotal: total, bytesPerSecond: perSecond, stageSecondsLeft };
    report({ type: 'progress', stage, ...figures });
  }

  /** Reports the machines that have the run, if they have changed. */
  reportMachines(parties: readonly Pick<Machine, 'name'>[]): void {
    const machines = parties.map(({ name }) => name).sort();
    if (machines.join('\n') === this.#reportedNames) return;
    this.#reportedNames = machines.join('\n');
    this.parts.report({ type: 'assigned', machines });
  }

  stopAttempts(isStopped: (machine: Machine) => boolean = () => true): void {
    for (const [peer, { machine, stop }] of this.attempts) {
      if (!isStopped(machine)) continue;
      this.attempts.delete(peer);
      stop.abort();
    }
  }
}
