/**
 * Gives each run to the machines that would finish it first, counting the work that they have already.
 *
 *   runs in the queue's order + what each machine would need for them ──▶ nextStep ──▶ start or stop one machine
 *
 * A run needs one trusted machine, or two guests of different owners. Nothing is remembered between two calls.
 */

/** A connected machine, as a candidate for one run. */
export interface Candidate {
  readonly machine: string;
  /** The invite of a guest; undefined for a trusted machine. */
  readonly owner: string | undefined;
  /** Whether it computes this run now. */
  readonly isComputing: boolean;
  /** How far it has got, now or earlier: 0 to 1. */
  readonly share: number;
  /** To compute the rest, and to send its part of the outputs. */
  readonly computeSeconds: number;
  readonly uploadSeconds: number;
}

export interface OpenRun {
  /** Its number in the queue. */
  readonly run: number;
  readonly candidates: readonly Candidate[];
  /** The owners of the guests whose results wait for a confirmation. */
  readonly reported: readonly string[];
  /** Whether a machine that is no candidate now has a part of it, and may come back. */
  readonly isInterrupted: boolean;
}

export interface Step {
  readonly kind: 'start' | 'stop';
  readonly run: number;
  readonly machine: string;
}

interface Party {
  readonly owner: string | undefined;
  /** Seconds from now. */
  readonly end: number;
}

// A second machine on the same run wastes the first one's work, so it must be clearly faster.
const TAKEOVER_SHARE = 0.8;

/** Undefined if every machine does what it should. */
export function nextStep(runs: readonly OpenRun[]): Step | undefined {
  const [stop] = runs.flatMap(overtaken);
  if (stop !== undefined) return stop;
  const computing = runs.flatMap(({ candidates }) => candidates.filter((one) => one.isComputing));
  // The machines that are busy or reserved for an earlier run, with the seconds until they are free.
  const freeIn = new Map(computing.map(({ machine, computeSeconds }) => [machine, computeSeconds]));
  const ranked = runs.map((run) => ({ run, rank: rankOf(run, freeIn) }));
  for (const { run } of ranked.toSorted((a, b) => a.rank - b.rank)) {
    for (const { machine, computeSeconds } of bestAddition(run, freeIn)) {
      const seconds = freeIn.get(machine);
      if (seconds === undefined) return { kind: 'start', run: run.run, machine };
      freeIn.set(machine, seconds + computeSeconds);
    }
  }
  return undefined;
}

/** Seconds until the run's result counts and has arrived; infinite if it lacks a party. */
function secondsLeft(run: OpenRun): number {
  return endOf(partiesOf(run));
}

/** Machines that are behind a trusted one which will finish before them, as when that one has come back. */
function overtaken({ run, candidates }: OpenRun): Step[] {
  const computing = candidates.filter(({ isComputing }) => isComputing);
  const trusted = computing.filter(({ owner }) => owner === undefined);
  return computing
    .filter((one) =>
      trusted.some((other) => other.share > one.share && secondsOf(other) < secondsOf(one)),
    )
    .map(({ machine }) => ({ kind: 'stop', run, machine }));
}

/** Begun work comes first. A run whose machine has left comes after new ones, which gives that machine time to return. */
function rankOf(run: OpenRun, freeIn: ReadonlyMap<string, number>): number {
  if (run.candidates.some(({ machine, share }) => share > 0 && !freeIn.has(machine))) return 0;
  if (Number.isFinite(secondsLeft(run))) return 4;
  if (partiesOf(run).length > 0) return 1;
  return run.isInterrupted ? 3 : 2;
}

/** The one or two machines with which the run would end first; none if it gains too little. */
function bestAddition(run: OpenRun, freeIn: ReadonlyMap<string, number>): Candidate[] {
  const parties = partiesOf(run);
  const current = endOf(parties);
  const partyOf = (one: Candidate): Party => ({
    owner: one.owner,
    end: (freeIn.get(one.machine) ?? 0) + secondsOf(one),
  });
  // No busy machine is reserved for a run that will end without it.
  const others = run.candidates
    .filter(({ isComputing }) => !isComputing)
    .filter(({ machine }) => !Number.isFinite(current) || !freeIn.has(machine))
    .toSorted((a, b) => partyOf(a).end - partyOf(b).end);
  const guests = others.filter(({ owner }) => owner !== undefined);
  const [first] = guests;
  const second = guests.find(({ owner }) => owner !== first?.owner);
  const additions = [...others.map((one) => [one]), ...(first && second ? [[first, second]] : [])];
  let best = { added: [] as Candidate[], end: TAKEOVER_SHARE * current };
  for (const added of additions) {
    const end = endOf([...parties, ...added.map(partyOf)]);
    if (end < best.end) best = { added, end };
  }
  return best.added;
}

function partiesOf({ candidates, reported }: OpenRun): Party[] {
  const computing = candidates.filter(({ isComputing }) => isComputing);
  return [
    ...reported.map((owner) => ({ owner, end: 0 })),
    ...computing.map((one) => ({ owner: one.owner, end: secondsOf(one) })),
  ];
}

/** When the first trusted party ends, or the guest of a second owner. */
function endOf(parties: readonly Party[]): number {
  const sorted = parties.toSorted((a, b) => a.end - b.end);
  const deciding = sorted.find(({ owner }) => owner === undefined || owner !== sorted[0]?.owner);
  return deciding?.end ?? Number.POSITIVE_INFINITY;
}

const secondsOf = ({ computeSeconds, uploadSeconds }: Candidate): number =>
  computeSeconds + uploadSeconds;
