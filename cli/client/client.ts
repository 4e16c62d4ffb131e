/**
 * Sends requests to a daemon over its socket.
 *
 *   request ──▶ socket ──▶ JSON answer, or one event per line
 */

import { existsSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { exitCodes, FaultError, type FaultMessage } from '../../proto/fault.ts';
import { isTrial } from '../../proto/formats/run-record.ts';
import type { ChoiceLine, CompleteChoice } from '../../proto/reports/choice.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import type { CleanReport, CleanRequest } from '../../proto/reports/held-data.ts';
import type { InspectReport } from '../../proto/reports/inspect.ts';
import type { Status } from '../../proto/reports/status.ts';
import type { ChooseRequest } from '../../proto/requests/recipe-requests.ts';
import type { HubAccess, RunRequest, RunSubmission } from '../../proto/requests/requests.ts';
import { codeOf } from '../../proto/system-faults.ts';
import { commandFaults } from '../faults.ts';
import { system } from '../system/system.ts';
import { crashReason, UNKNOWN_CRASH } from './crash-reason.ts';

const LOOK_MS = 100;
// The old daemon finishes its tasks before the next one starts.
const TAKING_OVER_MS_MAX = 60_000;
// A request that loses more daemons than this is probably what kills them.
const RECONNECTS_MAX = 2;
/** The socket errors of a daemon that has exited, or is exiting. */
const DISCONNECTED: ReadonlySet<unknown> = new Set([
  'ENOENT',
  'ECONNREFUSED',
  'ECONNRESET',
  'EPIPE',
]);

/** A fault that the daemon reported. */
export class ReportedFault extends Error {
  readonly fault: FaultMessage;

  constructor(fault: FaultMessage) {
    super(fault.what);
    this.fault = fault;
  }
}

/** The daemon exited unexpectedly. */
class LostDaemon extends ReportedFault {
  /** The run that can be resumed; undefined if there is none. */
  readonly run: number | undefined;

  constructor(run?: number, why = UNKNOWN_CRASH) {
    super({
      code: 'QD-7105',
      areas: ['machine'],
      exit: exitCodes.environment,
      what:
        run === undefined
          ? 'the daemon exited before it answered'
          : `the daemon was killed during run ${run}; finished work is kept`,
      why,
      hint:
        run === undefined
          ? 'run the same command to restart it'
          : `to resume, run the same command again, or quantd attach ${run}`,
    });
    this.run = run;
  }
}

export class Client {
  readonly #socketPath: string;
  readonly #reconnect: (() => Promise<void>) | undefined;

  /** @param reconnect resolves when another daemon answers at the socket, after one has exited */
  constructor(socketPath: string, reconnect?: () => Promise<void>) {
    this.#socketPath = socketPath;
    this.#reconnect = reconnect;
  }

  async status(): Promise<Status> {
    return (await this.ask('GET', '/v1/status')) as Status;
  }

  /** Deletes what runs have left in the data directory, or only lists it. */
  async clean(request: Partial<CleanRequest>): Promise<CleanReport> {
    return (await this.ask('POST', '/v1/clean', request)) as CleanReport;
  }

  async inspect(file: string, hub?: HubAccess): Promise<InspectReport> {
    return (await this.ask('POST', '/v1/inspect', { file, hub })) as InspectReport;
  }

  /** Undefined if the path is a checkpoint. */
  async describeModel(file: string): Promise<GgufModelReport | undefined> {
    return (await this.ask('POST', '/v1/gguf-model', { file })) as GgufModelReport | undefined;
  }

  /** @param onNotice is told while the daemon waits for a hub */
  async choose(
    request: ChooseRequest,
    onNotice: (notice: EventOf<'notice'>) => void = () => undefined,
  ): Promise<CompleteChoice> {
    const answer = await this.#send('POST', '/v1/recipes/choose', request);
    if (answer.statusCode !== 200) throw await faultOf(answer);
    for await (const text of linesOf(answer)) {
      const line = JSON.parse(text) as ChoiceLine;
      if (line.type === 'choice') return line.report;
      if (line.type === 'fault') throw new ReportedFault(line.fault);
      onNotice(line);
    }
    throw await this.#lostError();
  }

  /** The repositories that match `org/PATTERN` and have a lockfile. */
  async listReleases(pattern: string, hub: HubAccess): Promise<string[]> {
    return (await this.ask('POST', '/v1/releases', { pattern, hub })) as string[];
  }

  /** Stops a run; the same request resumes it. */
  async stop(run: number): Promise<void> {
    await this.ask('DELETE', `/v1/runs/${run}`);
  }

  /** Pauses a run until the next daemon starts. */
  async pause(run: number): Promise<void> {
    await this.ask('POST', `/v1/runs/${run}/pause`);
  }

  /** Ends the daemon. */
  async end(): Promise<void> {
    await this.ask('POST', '/v1/end');
  }

  /**
   * The run's events, until it is done or a fault ended it. If the daemon exits without a record of the run,
   * because it is a dry run or was not accepted yet, the request is sent again to the next daemon.
   */
  async *run(
    request: RunRequest,
    options: Omit<RunSubmission, 'request'> = {},
  ): AsyncGenerator<RunEvent> {
    for (let reconnects = 0; ; reconnects++) {
      try {
        return yield* this.#events('POST', '/v1/runs', { request, ...options });
      } catch (error) {
        const isUnrecorded = error instanceof LostDaemon && error.run === undefined;
        if (!isUnrecorded || !this.#reconnect || reconnects === RECONNECTS_MAX) throw error;
        await this.#reconnect();
      }
    }
  }

  /** The events of a run that has started already. */
  follow(run: number): AsyncGenerator<RunEvent> {
    return this.#events('GET', `/v1/runs/${run}`);
  }

  async *#events(method: string, path: string, body?: RunSubmission): AsyncGenerator<RunEvent> {
    const answer = await this.#send(method, path, body);
    if (answer.statusCode !== 200) throw await faultOf(answer);
    const isRecorded = body === undefined || !isTrial(body.request);
    let run: number | undefined;
    try {
      for await (const line of linesOf(answer)) {
        const event = JSON.parse(line) as RunEvent;
        if (event.type === 'accepted' && isRecorded) run = event.run;
        yield event;
        if (event.type === 'done' || event.type === 'fault') return;
        if (event.type === 'moves' && run !== undefined) return yield* this.#followOn(run);
      }
    } finally {
      // An open response for a run that continues would keep the process alive.
      answer.destroy();
    }
    throw await this.#lostError(run);
  }

  async #lostError(run?: number): Promise<Error> {
    const directory = dirname(this.#socketPath);
    if (existsSync(directory)) return new LostDaemon(run, await crashReason(directory));
    return new FaultError(commandFaults.dataGone, { file: directory });
  }

  /** The events of the same run in the daemon that takes over. */
  async *#followOn(run: number): AsyncGenerator<RunEvent> {
    let hasBegun = false;
    for (const endMs = performance.now() + TAKING_OVER_MS_MAX; ; await delay(LOOK_MS)) {
      try {
        for await (const event of this.follow(run)) {
          hasBegun = true;
          yield event;
        }
        return;
      } catch (error) {
        // The old daemon is still stopping, or the next one does not answer yet or has not read its runs.
        if (hasBegun || performance.now() > endMs) throw error;
      }
    }
  }

  /** The answer of one endpoint; undefined where it has none. @throws ReportedFault */
  async ask(method: string, path: string, body?: unknown): Promise<unknown> {
    const answer = await this.#send(method, path, body);
    if (answer.statusCode === undefined || answer.statusCode >= 300) throw await faultOf(answer);
    const text = await textOf(answer);
    return text === '' ? undefined : JSON.parse(text);
  }

  async #send(method: string, path: string, body?: unknown): Promise<IncomingMessage> {
    // Before the request starts: without its body the daemon would wait for a minute.
    const text = body === undefined ? undefined : JSON.stringify(body);
    const headers = { host: 'localhost', 'content-type': 'application/json' };
    try {
      const socket = await system.connectToDaemon(this.#socketPath);
      return await new Promise((resolve, reject) => {
        request({ createConnection: () => socket, method, path, headers }, resolve)
          .on('error', reject)
          .end(text);
      });
    } catch (error) {
      throw DISCONNECTED.has(codeOf(error)) ? await this.#lostError() : error;
    }
  }
}

/** The lines of an answer; they just end if the daemon was killed. */
async function* linesOf(answer: IncomingMessage): AsyncGenerator<string> {
  try {
    yield* createInterface({ input: answer, crlfDelay: Number.POSITIVE_INFINITY });
  } catch (error) {
    if (answer.complete) throw error;
  }
}

async function faultOf(answer: IncomingMessage): Promise<Error> {
  const text = await textOf(answer);
  try {
    return new ReportedFault(JSON.parse(text) as FaultMessage);
  } catch {
    return new Error(`the daemon answered ${answer.statusCode}: ${text.slice(0, 200)}`);
  }
}

async function textOf(answer: IncomingMessage): Promise<string> {
  const parts: Buffer[] = [];
  try {
    for await (const part of answer) parts.push(part as Buffer);
  } catch (error) {
    throw answer.complete ? error : new LostDaemon();
  }
  return Buffer.concat(parts).toString('utf8');
}
