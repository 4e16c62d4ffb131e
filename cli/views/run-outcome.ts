/** What a run has made and said, from its recorded events. */

import type { RunEvent } from '../../proto/events/events.ts';

export interface MadeFile {
  readonly path: string;
  readonly bytes: number;
  /** Set if the file is on another machine. */
  readonly machine?: string | undefined;
  /** Set if the run has scored the file. */
  readonly score?: { readonly kld: number; readonly sameTop: number } | undefined;
}

export interface RunOutcome {
  readonly files: readonly MadeFile[];
  /** The notes and warnings that the run has shown without `--verbose`. */
  readonly warnings: readonly RunWarning[];
}

export interface RunWarning {
  readonly level: 'note' | 'warning';
  readonly text: string;
}

export function outcomeOf(events: readonly RunEvent[]): RunOutcome {
  const scores = events.filter((event) => event.type === 'score');
  const scoreOf = (path: string): MadeFile['score'] => {
    const { all } = scores.findLast(({ file }) => `/${path}`.endsWith(`/${file}`)) ?? {};
    return all && { kld: all.kld.value, sameTop: all.sameTop.value };
  };
  const made = events
    .filter(
      (event) => event.type === 'output' || event.type === 'copied' || event.type === 'imatrix',
    )
    .map(({ path, bytes, ...event }): MadeFile => {
      const machine = 'machine' in event ? event.machine : undefined;
      return { path, bytes, machine, score: scoreOf(path) };
    });
  // `quantd score` makes no file.
  const given =
    made.length > 0
      ? []
      : scores.map(({ file, bytes }) => ({ path: file, bytes, score: scoreOf(file) }));
  return {
    files: distinct([...made, ...given], ({ path }) => path),
    warnings: distinct(events.flatMap(warningsOf), ({ text }) => text),
  };
}

function warningsOf(event: RunEvent): RunWarning[] {
  if (event.type === 'mismatch') {
    const text = `${event.name} computed wrong blocks of ${event.tensor}: its memory may be faulty`;
    return [{ level: 'warning', text }];
  }
  if (event.type === 'finding') return [{ level: 'warning', text: `${event.code} ${event.what}` }];
  // A wait is over when the run has ended.
  if (event.type !== 'notice' || (event.kind !== undefined && event.kind !== 'defect')) return [];
  return [{ level: event.kind === 'defect' ? 'warning' : 'note', text: event.text }];
}

function distinct<Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[] {
  return [...new Map(items.map((item) => [keyOf(item), item])).values()];
}
