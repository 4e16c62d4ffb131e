/** What the queue of runs needs, and what it offers. Read next: roles/queue/run-queue.ts. */

import type { Report, RunEvent } from '../../proto/events/events.ts';
import type { FaultMessage } from '../../proto/fault.ts';
import type { NotifyCommand, RunRecord, TypedCommand } from '../../proto/formats/run-record.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import type { Log } from './index.ts';

/** The records of runs in a data directory. Durable when a promise has resolved. */
export interface RunRecords {
  /** The highest number that any run had when the records were opened. */
  readonly last: number;
  /** Runs that had not ended when the records were opened, sorted by number. */
  readonly unfinished: readonly RunRecord[];
  write(record: RunRecord): Promise<void>;
  /** Uses up a number without a record. */
  spend(run: number): Promise<void>;
  /** Stores events of a run. */
  appendHistory(run: number, events: readonly RunEvent[]): Promise<void>;
}

export interface QueuePorts {
  readonly records: RunRecords;
  readonly log: Log;
  /**
   * Called before anything is recorded.
   * @throws FaultError for an address of a hub that holds a password, among others
   */
  readonly check: (request: RunRequest) => void;
  /** Resolves when the run has finished, and rejects with the reason if it cannot. */
  readonly carryOut: (
    run: number,
    request: RunRequest,
    report: Report,
    drain: AbortSignal,
    how: Pick<RunRecord, 'isSpread' | 'isBeside'>,
  ) => Promise<void>;
  readonly messageOf: (error: unknown) => FaultMessage;
  /** Runs the command that the record of an ended run names. */
  readonly notify: (record: RunRecord) => void;
  readonly date: () => Date;
}

/** How a run waits and ends, whatever its kind. */
export interface ReleaseOptions {
  /** The command has a daemon of its own: nothing is recorded, and the run ends with the command. */
  readonly isSolo?: boolean;
  /** Whether it runs in parallel with others, without waiting. */
  readonly isBeside?: boolean;
  /** Whether an idle machine may take the whole run. */
  readonly isSpread?: boolean | undefined;
  /** The command to call when it ends. */
  readonly notify?: NotifyCommand;
  readonly typed?: TypedCommand | undefined;
}

export type Listener = Report;

export interface Submitted {
  readonly run: number;
  /** ISO 8601: when the same request was first made, if that was earlier. */
  readonly since: string | undefined;
  /** Whether it ends when its command has gone. */
  readonly isFleeting: boolean;
  /** Calls the listener with all events from the first; resolves when the run or the listener has ended. */
  follow(listener: Listener, signal: AbortSignal): Promise<void>;
}

/** The runs, as the local API offers them. */
export interface LocalRuns {
  /** Starts a run, or finds the one that the same request has started. */
  submit(request: RunRequest, options: ReleaseOptions): Promise<Submitted>;
  /**
   * Finds an active run; continues it if it is paused.
   * @throws FaultError if there is none, as do the methods below
   */
  find(run: number): Submitted;
  /** Stops the run after its current tasks; the same request continues it. */
  stop(run: number): Promise<void>;
  /** The same, but the next daemon continues it. */
  pause(run: number): Promise<void>;
}
