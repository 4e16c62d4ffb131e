/**
 * Time left: how long a whole run still takes.
 *
 *   the stages of its estimate + its progress ──▶ TimeLeft.after ──▶ seconds
 *
 * A stage that runs shows how much slower or faster than its estimate the machines are. Stages that have
 * not begun are expected to differ as the long ones have, or before those as hashing has. docs/plan.md compares it with real runs.
 */

export interface ExpectedStage {
  readonly stage: string;
  /** null if it is unknown. */
  readonly seconds: number | null;
}

export interface Moment {
  /** Of a clock that never jumps. */
  readonly seconds: number;
  readonly stage: string;
  /** Of the stage's work, 0 to 1. */
  readonly share: number;
  /** The stage's own time left; undefined while it prepares, or counts what an earlier run has done. */
  readonly stageSecondsLeft: number | undefined;
  /** The speed of the machines that are here now, over that of those in the estimate. */
  readonly power: number;
  /** Of what the outputs hold, the share that is read back already. */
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
  /** When its share has grown. */
  marks: Mark[];
}

// One machine carries these out, however many there are. All others are the long ones.
const OF_ONE_MACHINE = new Set(['fetch', 'fingerprint', 'verify', 'collect', 'digest']);
// After so many seconds, what a stage has shown counts as much as what was expected of it.
const TRUSTED_SECONDS = 5;
// Other programs come and go, so older speeds no longer count.
const WINDOW_SECONDS = 600;
// Nor does the start of a stage: machines get their first chunks one after the other, or find blocks that were made ahead.
const START_SHARE = 0.3;
// With more work lost than this, the speed is measured anew.
const SETBACK_SHARE = 0.1;
// A stage that is later than expected, and reports nothing, has still so much before it.
const LATE_SHARE = 0.1;

const isLong = ({ stage }: ExpectedStage): boolean => !OF_ONE_MACHINE.has(stage);

/** The stages of an estimate as a run goes through them. */
export function stagesOfRun(all: readonly ExpectedStage[], isRelease: boolean): ExpectedStage[] {
  const reading = all.find(({ stage }) => stage === 'verify')?.seconds ?? 0;
  return all.flatMap(({ stage, seconds }) => {
    if (stage === 'download') return { stage: 'fetch', seconds };
    // Outputs are read back while they grow. A release reads them once more.
    if (stage === 'quantize') return { stage, seconds: seconds && seconds + reading };
    if (stage === 'verify') return isRelease ? { stage: 'digest', seconds } : [];
    return { stage, seconds };
  });
}

export class TimeLeft {
  readonly #stages: readonly Stage[];
  #last: Moment | undefined;

  constructor(expected: readonly ExpectedStage[]) {
    this.#stages = expected.map((stage) => ({ ...stage, share: 0, worked: 0, marks: [] }));
  }

  /** Undefined if a stage's time is unknown, or no machine is left for it. */
  after(moment: Moment): number | undefined {
    const present = this.#note(moment);
    // A stage that the estimate does not know counts with its own time.
    let left = present === undefined ? (moment.stageSecondsLeft ?? 0) : 0;
    for (const [stage, own] of slownesses(this.#stages)) {
      const known = stage === present ? moment.stageSecondsLeft : undefined;
      left += secondsOf(stage, own, isLong(stage) ? moment.power : 1) ?? known ?? Number.NaN;
    }
    return Number.isFinite(left) ? Math.round(left * 10) / 10 : undefined;
  }

  #note(moment: Moment): Stage | undefined {
    const last = this.#last ?? moment;
    this.#last = moment;
    const before = this.#stages.find(({ stage }) => stage === last.stage);
    if (before)
      before.worked += (moment.seconds - last.seconds) * (isLong(before) ? last.power : 1);
    const at = this.#stages.findIndex(({ stage }) => stage === moment.stage);
    const present = this.#stages[at];
    // What a run has passed over was not needed, or has happened meanwhile.
    if (present && isLong(present)) for (const stage of this.#stages.slice(0, at)) stage.share = 1;
    if (present && (present.share !== moment.share || present.marks.length === 0))
      mark(present, moment);
    return present;
  }
}

function mark(stage: Stage, { share, stageSecondsLeft }: Moment): void {
  const { worked, marks } = stage;
  const isAnew = share < stage.share - SETBACK_SHARE;
  if (isAnew || (isLong(stage) && stageSecondsLeft === undefined)) marks.length = 0;
  if (share > (marks.at(-1)?.share ?? -1)) marks.push({ worked, share });
  const from = Math.max(START_SHARE * worked, worked - WINDOW_SECONDS);
  while (marks.length > 2 && (marks[1]?.worked ?? 0) < from) marks.shift();
  stage.share = share;
}

/** Each stage with its real seconds for an estimated one. */
function slownesses(stages: readonly Stage[]): (readonly [Stage, number])[] {
  let [expected, seen] = [1, 0];
  return stages.map((stage) => {
    const own = slownessOf(stage, stage.stage === 'fetch' ? 1 : expected);
    if (stage.stage === 'fingerprint') expected = own;
    if (isLong(stage) && stage.worked > 0) {
      // Each counts by the time that it has taken.
      seen += stage.worked;
      expected *= (own / expected) ** (stage.worked / seen);
    }
    return [stage, own];
  });
}

function slownessOf({ seconds, marks, worked, share }: Stage, expected: number): number {
  const [first, last] = [marks[0], marks.at(-1)];
  if (!seconds || !first || !last || last.share <= first.share) return expected;
  const span = last.worked - first.worked;
  // The time since the last step counts once the next one is overdue.
  const overdue = share < 1 ? worked - last.worked - (2 * span) / (marks.length - 1) : 0;
  const real = span + Math.max(0, overdue);
  if (real === 0) return expected;
  const trust = real ** 2 / (real ** 2 + TRUSTED_SECONDS ** 2);
  return (real / (seconds * (last.share - first.share))) ** trust * expected ** (1 - trust);
}

function secondsOf(stage: Stage, slowness: number, power: number): number | undefined {
  const { seconds, share, marks, worked } = stage;
  if (share >= 1) return 0;
  if (seconds === null) return undefined;
  const rest = seconds * (1 - share) * slowness;
  // A file that is hashed reports nothing before its end.
  const silent = marks.length === 1 && !isLong(stage) ? worked - (marks[0]?.worked ?? 0) : 0;
  return Math.max(rest - silent, LATE_SHARE * rest) / power;
}
