/**
 * Estimates the time remaining in a run.
 *
 *   the stages of its estimate + its progress ──▶ TimeLeft.after ──▶ seconds
 *
 * The running stage shows how much slower or faster than its estimate the machines are. Long stages that have
 * not started are expected to differ as the earlier long ones have, and reading back as hashing has.
 * docs/internals/estimates.md describes it.
 */

export interface ExpectedStage {
  readonly stage: string;
  /** null if it is unknown. */
  readonly seconds: number | null;
}

export interface Moment {
  /** From a monotonic clock. */
  readonly seconds: number;
  readonly stage: string;
  /** The completed fraction of the stage, 0 to 1. */
  readonly share: number;
  /** The stage's own time left; undefined while it prepares, or counts what an earlier run has done. */
  readonly stageSecondsLeft: number | undefined;
  /** The speed of the machines now connected, relative to those in the estimate. */
  readonly power: number;
  /** The fraction of the outputs that has already been read back. */
  readonly shareRead?: number;
}

interface Mark {
  readonly worked: number;
  readonly share: number;
}

interface Stage extends ExpectedStage {
  share: number;
  /** Seconds that the machines of the estimate would have spent in it. */
  worked: number;
  /** The times at which it made progress. */
  marks: Mark[];
  /** Whether a machine has joined or left, and the pause for moving its work is still to come. */
  mayPause: boolean;
}

// One machine reads files for these, however many there are.
const HASHING = new Set(['fingerprint', 'verify', 'digest']);
// After this many seconds, a stage's observed speed weighs as much as its estimate.
const TRUSTED_SECONDS = 5;
// Other programs come and go, so older speeds no longer count.
const WINDOW_SECONDS = 600;
// The start of a stage is ignored too: machines get their first chunks one after the other, or find blocks that
// were computed in advance.
const START_SHARE = 0.3;
// With more work lost than this, the speed is measured anew.
const SETBACK_SHARE = 0.1;
// Hashing that is this much slower than the CPU explains is disk-bound.
const DISK_SLOWNESS = 2;
// A step that takes as long as this many others is a pause.
const PAUSE_STEPS = 4;

const isLong = ({ stage }: ExpectedStage): boolean => stage !== 'fetch' && !HASHING.has(stage);

/** The stages of an estimate as a run goes through them. */
export function stagesOfRun(all: readonly ExpectedStage[], isRelease: boolean): ExpectedStage[] {
  return all.flatMap(({ stage, seconds }) => {
    if (stage === 'download') return { stage: 'fetch', seconds };
    // A release reads its outputs once more.
    const again = stage === 'verify' && isRelease ? [{ stage: 'digest', seconds }] : [];
    return [{ stage, seconds }, ...again];
  });
}

export class TimeLeft {
  readonly #stages: readonly Stage[];
  readonly #crowding: number;
  #last: Moment | undefined;

  /** @param crowding how much longer than estimated computing takes, until a long stage has shown it */
  constructor(expected: readonly ExpectedStage[], crowding = 1) {
    const fresh = { share: 0, worked: 0, mayPause: false };
    this.#stages = expected.map((stage) => ({ ...stage, ...fresh, marks: [] }));
    this.#crowding = crowding;
  }

  /** Undefined if a stage's time is unknown, or no machine is left for it. */
  after(moment: Moment): number | undefined {
    const present = this.#note(moment);
    // A stage that the estimate does not know counts with its own time.
    let left = present === undefined ? (moment.stageSecondsLeft ?? 0) : 0;
    for (const [stage, slowness] of slownesses(this.#stages, this.#crowding)) {
      const known = stage === present ? moment.stageSecondsLeft : undefined;
      const power = isLong(stage) ? moment.power : 1;
      const rest = restOf(stage, moment);
      if (rest <= 0) continue;
      left += stage.seconds === null ? (known ?? NaN) : (stage.seconds * rest * slowness) / power;
    }
    return Number.isFinite(left) ? Math.round(left * 10) / 10 : undefined;
  }

  #note(moment: Moment): Stage | undefined {
    const last = this.#last ?? moment;
    this.#last = moment;
    const before = this.#stages.find(({ stage }) => stage === last.stage);
    if (before) {
      before.worked += (moment.seconds - last.seconds) * (isLong(before) ? last.power : 1);
      before.mayPause ||= moment.power !== last.power;
    }
    const at = this.#stages.findIndex(({ stage }) => stage === moment.stage);
    const present = this.#stages[at];
    // A stage that the run skipped was not needed, or has happened meanwhile.
    if (present && isLong(present)) for (const stage of this.#stages.slice(0, at)) stage.share = 1;
    if (present && (present.share !== moment.share || present.marks.length === 0))
      mark(present, moment);
    return present;
  }
}

function restOf({ stage, share }: Stage, { stage: now, shareRead = 0 }: Moment): number {
  // Outputs are read back while they grow, as far as they have no gap. Those of a search are not the run's.
  const ahead = stage === 'verify' && now !== 'search' ? shareRead : 0;
  return 1 - Math.max(share, ahead);
}

function mark(stage: Stage, { share, stageSecondsLeft }: Moment): void {
  const { marks } = stage;
  const isAnew = share < stage.share - SETBACK_SHARE;
  // Without a speed it is work of an earlier run, or a digest that was known.
  if (isAnew || stageSecondsLeft === undefined) marks.length = 0;
  stage.share = share;
  if (share <= (marks.at(-1)?.share ?? -1)) return;
  if (stage.mayPause && lateSeconds(stage, PAUSE_STEPS) > 0) {
    stage.worked -= Math.min(lateSeconds(stage, 1), pauseSecondsMax(stage));
    stage.mayPause = false;
  }
  marks.push({ worked: stage.worked, share });
  const from = Math.max(START_SHARE * stage.worked, stage.worked - WINDOW_SECONDS);
  while (marks.length > 2 && (marks[1]?.worked ?? 0) < from) marks.shift();
}

/** How far the time since its last step exceeds this many typical steps. */
function lateSeconds({ marks, worked }: Stage, steps: number): number {
  const [first, last] = [marks[0], marks.at(-1)];
  if (!first || !last || first === last) return 0;
  const step = (last.worked - first.worked) / (marks.length - 1);
  return Math.max(0, worked - last.worked - steps * step);
}

/** Moving work repeats at most what has been done. */
function pauseSecondsMax({ marks, mayPause }: Stage): number {
  return mayPause ? (marks.at(-1)?.worked ?? 0) : 0;
}

/** Each stage with its ratio of real to estimated time. */
function slownesses(stages: readonly Stage[], crowding: number): (readonly [Stage, number])[] {
  let [computing, hashing, seen, diskSeconds] = [crowding, crowding, 0, 0];
  return stages.map((stage) => {
    const seconds = stage.seconds ?? 0;
    if (stage.stage === 'fetch') return [stage, slownessOf(stage, 1)];
    if (!isLong(stage)) {
      hashing = slownessOf(stage, hashing);
      if (hashing > DISK_SLOWNESS * computing) diskSeconds = hashing * seconds;
      return [stage, hashing];
    }
    // Quantizing reads the source again.
    const least = stage.stage === 'quantize' && seconds > 0 ? diskSeconds / seconds : 0;
    const own = slownessOf(stage, Math.max(computing, least));
    // Each is weighted by the time it took.
    seen += stage.worked;
    if (stage.worked > 0) computing *= (own / computing) ** (stage.worked / seen);
    return [stage, own];
  });
}

function slownessOf(stage: Stage, expected: number): number {
  const { seconds, marks, share } = stage;
  const [first, last] = [marks[0], marks.at(-1)];
  if (!seconds || !first || !last || last.share <= first.share) return expected;
  // The time since the last step counts once the next one is overdue.
  const overdue = share < 1 ? lateSeconds(stage, 2) - pauseSecondsMax(stage) : 0;
  const real = last.worked - first.worked + Math.max(0, overdue);
  if (real === 0) return expected;
  const trust = real ** 2 / (real ** 2 + TRUSTED_SECONDS ** 2);
  return (real / (seconds * (last.share - first.share))) ** trust * expected ** (1 - trust);
}
