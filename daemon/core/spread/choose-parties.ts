/**
 * Gives each run to the machines that would finish it first, counting the work that they have already.
 *
 *   runs in the queue's order + what each machine would need for them ──▶ nextStep ──▶ start or stop one machine
 *
 * A run needs one trusted machine, or two guests of different owners. Nothing is remembered between two calls.
 */

import { arrivalOf, type Upload } from './uploads.ts';

/** A connected machine, as a candidate for one run. Its upload is its part of the outputs. */
export interface Candidate extends Omit<Upload, 'readyIn'> {
  /** The invite of a guest; undefined for a trusted machine. */
  readonly owner: string | undefined;
  /** Whether it computes this run now. */
  readonly isComputing: boolean;
  /** How far it has got, now or earlier: 0 to 1. */
  readonly share: number;
  /** To compute the rest. */
  readonly computeSeconds: number;
}

export interface OpenRun {
  /** Its number in the queue. */
  readonly run: number;
  readonly candidates: readonly Candidate[];
  /** The owners of the guests whose results wait for a confirmation. */
  readonly reported: readonly string[];
  /** What the machines that have finished it still have to send. */
  readonly uploads: readonly (Upload & Pick<Candidate, 'owner'>)[];
  /** Whether its result counts, and is being uploaded. */
  readonly isAccepted: boolean;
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

/** What the machines are busy with, or reserved for by an earlier run. */
interface Bookings {
  /** By machine: the seconds until it is free. */
  readonly freeIn: Map<string, number>;
  readonly uploads: Upload[];
}

/** Seconds until the result of a machine that is computing has arrived. */
type Arrival = (candidate: Candidate) => number;

// A second machine on the same run wastes the first one's work, so it must be clearly faster.
const TAKEOVER_SHARE = 0.8;
// The last rank: the run has all the parties that it needs.
const UNDER_WAY = 4;

/** Undefined if every machine does what it should. */
export function nextStep(runs: readonly OpenRun[]): Step | undefined {
  const backlog = runs.flatMap((run) => run.uploads);
  const computing = runs.flatMap(({ candidates }) => candidates.filter((one) => one.isComputing));
  const uploads = [...backlog, ...computing.map((one) => uploadOf(one, 0))];
  // Without reservations, or a machine could be stopped as soon as it has started.
  const arrival: Arrival = (one) =>
    arrivalOf(uploadOf(one, 0), uploads.toSpliced(backlog.length + computing.indexOf(one), 1));
  const [stop] = runs.flatMap((run) => overtaken(run, arrival));
  if (stop !== undefined) return stop;

  const freeIn = new Map(computing.map(({ machine, computeSeconds }) => [machine, computeSeconds]));
  const bookings: Bookings = { freeIn, uploads: [...uploads] };
  const ranked = runs.map((run) => {
    const parties = [...finishedParties(run, backlog), ...computingParties(run, arrival)];
    return { run, parties, rank: rankOf(run, parties, freeIn), end: endOf(parties) };
  });
  const lacking = ranked.filter(({ end }) => !Number.isFinite(end));
  const needed = new Set(lacking.flatMap(({ run }) => run.candidates.map((one) => one.machine)));
  for (const { run, parties } of ranked) {
    const spare = spareMachines(run, parties, arrival).find((machine) => needed.has(machine));
    if (spare !== undefined) return { kind: 'stop', run: run.run, machine: spare };
  }
  // Reservations matter only to an idle machine, and take long for a queue of hundreds.
  if (runs.every(({ candidates }) => candidates.every(({ machine }) => freeIn.has(machine))))
    return undefined;
  // Of the runs that will end anyway, the last one gains most from another machine.
  ranked.sort((a, b) => a.rank - b.rank || (a.rank === UNDER_WAY ? b.end - a.end : 0));
  for (const { run, parties } of ranked) {
    for (const candidate of bestAddition(run, parties, bookings)) {
      const { machine, computeSeconds } = candidate;
      const seconds = freeIn.get(machine);
      if (seconds === undefined) return { kind: 'start', run: run.run, machine };
      bookings.uploads.push(uploadOf(candidate, seconds));
      freeIn.set(machine, seconds + computeSeconds);
    }
  }
  return undefined;
}

/** Machines that are behind a trusted one which will finish before them, as when that one has come back. */
function overtaken({ run, candidates }: OpenRun, arrival: Arrival): Step[] {
  const computing = candidates.filter(({ isComputing }) => isComputing);
  const trusted = computing.filter(({ owner }) => owner === undefined);
  return computing
    .filter((one) =>
      trusted.some((other) => other.share > one.share && arrival(other) < arrival(one)),
    )
    .map(({ machine }) => ({ kind: 'stop', run, machine }));
}

/** Machines that would finish too late to count, as after a takeover. Guests' progress reports never stop a trusted one. */
function spareMachines(run: OpenRun, parties: readonly Party[], arrival: Arrival): string[] {
  const trusted = parties.filter(({ owner }) => owner === undefined);
  return run.candidates
    .filter(({ isComputing }) => isComputing)
    .filter((one) => arrival(one) > endOf(one.owner === undefined ? trusted : parties))
    .map(({ machine }) => machine);
}

/** Begun work comes first. A run whose machine has left comes after new ones, which gives that machine time to return. */
function rankOf(run: OpenRun, parties: readonly Party[], freeIn: Bookings['freeIn']): number {
  if (run.candidates.some(({ machine, share }) => share > 0 && !freeIn.has(machine))) return 0;
  if (Number.isFinite(endOf(parties))) return UNDER_WAY;
  if (parties.length > 0) return 1;
  return run.isInterrupted ? 3 : 2;
}

/** The one or two machines with which the run would end first; none if it gains too little. */
function bestAddition(
  run: OpenRun,
  parties: readonly Party[],
  { freeIn, uploads }: Bookings,
): Candidate[] {
  const current = endOf(parties);
  // No busy machine is reserved for a run that will end without it.
  const others = run.candidates
    .filter(({ isComputing }) => !isComputing)
    .filter(({ machine }) => !Number.isFinite(current) || !freeIn.has(machine))
    .map((one) => ({
      ...one,
      end: arrivalOf(uploadOf(one, freeIn.get(one.machine) ?? 0), uploads),
    }))
    .toSorted((a, b) => a.end - b.end);
  const guests = others.filter(({ owner }) => owner !== undefined);
  const [first] = guests;
  const second = guests.find(({ owner }) => owner !== first?.owner);
  const additions = [...others.map((one) => [one]), ...(first && second ? [[first, second]] : [])];
  let best = { added: [] as Candidate[], end: TAKEOVER_SHARE * current };
  for (const added of additions) {
    const end = endOf([...parties, ...added]);
    if (end < best.end) best = { added, end };
  }
  return best.added;
}

function finishedParties(run: OpenRun, backlog: readonly Upload[]): Party[] {
  if (!run.isAccepted) return run.reported.map((owner) => ({ owner, end: 0 }));
  return run.uploads.map((upload) => {
    const others = backlog.filter((other) => other !== upload);
    return { owner: upload.owner, end: arrivalOf(upload, others) };
  });
}

function computingParties({ candidates }: OpenRun, arrival: Arrival): Party[] {
  const computing = candidates.filter(({ isComputing }) => isComputing);
  return computing.map((one) => ({ owner: one.owner, end: arrival(one) }));
}

/** When the first trusted party ends, or the guest of a second owner; infinite if the run lacks a party. */
function endOf(parties: readonly Party[]): number {
  const sorted = parties.toSorted((a, b) => a.end - b.end);
  const deciding = sorted.find(({ owner }) => owner === undefined || owner !== sorted[0]?.owner);
  return deciding?.end ?? Number.POSITIVE_INFINITY;
}

function uploadOf(candidate: Candidate, startsIn: number): Upload {
  return { ...candidate, readyIn: startsIn + candidate.computeSeconds };
}
