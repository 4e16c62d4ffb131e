/**
 * One line of a daemon's log, and the names of the log's files.
 *
 *   <data>/log/000001.log, 000002.log, …     one JSON object a line, the newest line last
 *
 * The file with the highest number grows. Files are never renamed, so a reader that
 * follows the log goes from one number to the next.
 */

export type LogLevel = 'error' | 'warn' | 'info' | 'debug';

/** The run, peer or message that a line is about. */
export interface LogSubject {
  /**
   * The number of a run of this daemon, or the 32 hexadecimal digits by which machines name shared
   * work.
   */
  readonly run?: number | string;
  /** Name of another machine. */
  readonly peer?: string;
  /** The size of a message between machines. */
  readonly bytes?: number;
}

export interface LogEntry extends LogSubject {
  /** UTC in ISO 8601, so that lines of several machines can be sorted together. */
  readonly time: string;
  readonly level: LogLevel;
  /** Name of the machine that wrote it. */
  readonly machine: string;
  readonly text: string;
}

/** The folder in the data directory. */
export const LOG_FOLDER = 'log';

export const logFileName = (number: number): string => `${String(number).padStart(6, '0')}.log`;

/** The numbers of the log's files among `names`, in ascending order. */
export function logNumbers(names: readonly string[]): number[] {
  return names
    .flatMap((name) => /^(\d{6,9})\.log$/.exec(name)?.[1] ?? [])
    .map(Number)
    .sort((one, other) => one - other);
}
