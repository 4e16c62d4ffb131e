/** Builds the library's results from the daemon's events and reports. */

import type { EventOf, OutputSummary, RunEvent } from '../../proto/events/events.ts';
import type { InspectReport, InspectValue } from '../../proto/reports/inspect.ts';
import type {
  Inspection,
  OutputFile,
  Plan,
  PlannedFile,
  Score,
  TuneResult,
  UpdateResult,
} from './api.d.ts';
import { errorOf } from './errors.ts';

type Events = readonly RunEvent[];

function eventsOfType<Type extends RunEvent['type']>(events: Events, type: Type): EventOf<Type>[] {
  return events.filter((event): event is EventOf<Type> => event.type === type);
}

export function lastEvent<Type extends RunEvent['type']>(
  events: Events,
  type: Type,
): EventOf<Type> {
  const event = eventsOfType(events, type).at(-1);
  if (event === undefined) throw new Error(`the run has ended without a ${type} event`);
  return event;
}

function plannedFileOf({ file, ftype, bytes, bitsPerWeight }: OutputSummary): PlannedFile {
  return { file, type: ftype, bytes, bitsPerWeight };
}

/** A run that restarts reports its finished files again. */
function lastOfEachFile(outputs: readonly EventOf<'output'>[]): EventOf<'output'>[] {
  return [...new Map(outputs.map((output) => [output.file, output])).values()];
}

/** In the order of the plan, whichever was finished first. */
export function filesOf(events: Events): OutputFile[] {
  const scores = new Map(scoresOf(events).map((score) => [score.file, score]));
  const planned = eventsOfType(events, 'plan').flatMap(({ outputs }) => outputs);
  const position = ({ file }: OutputSummary): number =>
    planned.findLastIndex((output) => output.file === file);
  return lastOfEachFile(eventsOfType(events, 'output'))
    .sort((a, b) => position(a) - position(b))
    .map((output) => ({
      ...plannedFileOf(output),
      path: output.path,
      sha256: output.sha256,
      score: scores.get(output.file),
    }));
}

export function scoresOf(events: Events): Score[] {
  return eventsOfType(events, 'score').map(
    ({ file, all, overflows = [], reference, differences }) => ({
      file,
      tokens: all.tokens,
      kld: all.kld,
      sameTop: all.sameTop,
      overflows: overflows.map(({ tensor }) => tensor),
      ...(reference && { reference }),
      ...(differences && { differences: differences.map(({ text }) => text) }),
    }),
  );
}

export function tuneResultOf(events: Events): TuneResult {
  const [before, after] = scoresOf(events);
  const files = eventsOfType(events, 'copied').map(({ path, bytes, sha256 }) => ({
    path,
    bytes,
    sha256,
  }));
  return { files, gain: lastEvent(events, 'tuned').tuned?.gain, before, after };
}

export function updateResultOf(events: Events): UpdateResult {
  const { path, isCurrent, made, removed, headers } = lastEvent(events, 'update');
  return { path, isCurrent, made, removed, newHeaders: headers };
}

export function planOf(events: Events): Plan {
  const { downloadBytes, seconds, peers, faults } = lastEvent(events, 'estimate');
  return {
    files: lastEvent(events, 'plan').outputs.map(plannedFileOf),
    downloadBytes,
    seconds: seconds ?? undefined,
    machines: peers.map(({ name, diskBytes, ramBytes, ramBytesMin = ramBytes }) => ({
      name,
      diskBytes,
      ramBytes,
      ramBytesMin,
    })),
    problems: faults.map((fault) => errorOf(fault)),
  };
}

export function inspectionOf(report: InspectReport): Inspection {
  return {
    format: report.kind,
    bytes: report.bytes,
    bitsPerWeight: report.totals.bitsPerWeight,
    metadata: Object.fromEntries(report.metadata.map(({ key, value }) => [key, metadataOf(value)])),
    tensors: report.tensors.map(({ name, type, shape, bytes }) => ({ name, type, shape, bytes })),
  };
}

function metadataOf(entry: InspectValue): Inspection['metadata'][string] {
  if ('first' in entry) return { length: entry.length, start: entry.first };
  const { value, length } = entry;
  return length === undefined ? value : { length, start: String(value) };
}
