/**
 * Carries out one run of the queue: logs it, shows it in the overview, and takes it through pauses.
 *
 *   RunQueue ──▶ RunCarrier ──▶ roles/gpu/ ──▶ roles/spread/spread-run.ts, or limits/run-turns.ts ──▶ roles/start-run.ts
 */

import { withoutTextNames } from '../proto/encoding/redact.ts';
import type { Report, RunEvent } from '../proto/events/events.ts';
import { exitCodes, FaultError } from '../proto/fault.ts';
import {
  afterReplacing,
  isCheck,
  isQueued,
  isTrial,
  placeOf,
  type RunRecord,
} from '../proto/formats/run-record.ts';
import type { RunRequest } from '../proto/requests/requests.ts';
import { hintOfUpdate } from '../proto/update-hints.ts';
import { errorText, type LogFile } from './adapters/disk/log-file.ts';
import { outputFreeSpace } from './adapters/disk/output-files.ts';
import { isDownloadFull, trimSourceCache } from './adapters/hub/source-cache.ts';
import type { Addon } from './adapters/native/kernels.ts';
import { identifyCommand } from './core/ids/command-digest.ts';
import { runId } from './core/ids/unit-id.ts';
import type { Pauses, WorkKind } from './limits/pauses.ts';
import { RunTurns, reportWaiting, type TurnParts } from './limits/run-turns.ts';
import type { Standings } from './limits/standings.ts';
import type { Watches } from './overview/watches.ts';
import type { Network } from './ports/index.ts';
import type { GpuGuard } from './roles/gpu/gpu-guard.ts';
import { Costs } from './roles/runs/costs.ts';
import { DiskTooSmall, MoveWork } from './roles/runs/disk-space.ts';
import { findNamedOutput } from './roles/runs/output-paths.ts';
import { outputFaults } from './roles/shared/faults.ts';
import { isWorking } from './roles/shared/offers.ts';
import type { Dispatcher } from './roles/spread/dispatcher.ts';
import { spreadAndPublish } from './roles/spread/spread-and-publish.ts';
import { type StartPorts, startRun } from './roles/start-run.ts';
import { RunWork, type WorkParts } from './run-work.ts';

export interface RunPeers {
  /** The network for this machine's runs, without paused machines; undefined if it may not give leases. */
  readonly network: () => Network | undefined;
  /** The same with paused machines, which still serve the files that they store. */
  readonly wholeNetwork: () => Network | undefined;
  readonly standings: Readonly<Record<'home' | 'guests', Standings>>;
  /** The name of the cluster owner, if this machine is only a worker. */
  readonly worksFor: () => string | undefined;
  /** Resolves when the speeds of the present links are known. */
  readonly probed: () => Promise<void>;
}

interface CarrierParts extends WorkParts {
  readonly ports: StartPorts;
  /** Undefined if the daemon belongs to no network. */
  readonly peers: RunPeers | undefined;
  readonly pauses: Pauses;
  readonly watches: Watches;
  readonly dispatcher: Dispatcher;
  readonly gpuGuard: GpuGuard;
  readonly log: LogFile;
  readonly spent: Addon['spent'];
}

interface OpenRun {
  readonly request: RunRequest;
  readonly ports: StartPorts;
  readonly report: Report;
  readonly drain: AbortSignal;
  readonly work: RunWork;
  /** Whether no other machine may take part. */
  readonly isAlone?: boolean;
}

const SPREAD_PLAN_NOTICE =
  'with --spread, one machine makes this model alone; the estimate is for this one';

// The commands that a coordinator shares with its workers.
const SHARED_KINDS: readonly RunRequest['kind'][] = [
  'quantize',
  'release',
  'update',
  'imatrix',
  'score',
  'tune',
  'reproduce',
];

const aloneNotice = (owner: string): string =>
  `this machine is a worker, so the command runs here alone. To use the cluster, run it on ${owner}, or leave and join again with a token from: quantd invite --role coordinator`;

export class RunCarrier {
  readonly #parts: CarrierParts;

  constructor(parts: CarrierParts) {
    this.#parts = parts;
  }

  async carryOut(
    run: number,
    request: RunRequest,
    report: Report,
    drain: AbortSignal,
    { isSpread, isBeside }: Pick<RunRecord, 'isSpread' | 'isBeside'>,
  ): Promise<void> {
    const { ports: own, peers, watches, log, spent } = this.#parts;
    const named = findNamedOutput(request, own);
    const command = identifyCommand(own.sha256, request, own.build.version, named?.file);
    const work = await RunWork.open(this.#parts, request);
    const commandPorts = { ...own, command, measurements: work.measurements };
    const costs = new Costs(commandPorts, spent);
    const watch = watches.begin(run, request, () => costs.now(), report);
    const masked = (text: string): string => withoutTextNames(text, [request]);
    const note = (event: RunEvent): void => {
      if (event.type === 'notice') log.write('warn', masked(event.text), { run });
      if (event.type === 'waits') log.write('info', `waiting: ${event.why}`, { run });
      watch.onEvent(costs.complete(request.kind === 'update' ? eventOfUpdate(event) : event));
    };
    const startMs = performance.now();
    if ('hub' in request) log.hide(request.hub?.token);
    log.write('info', masked(`${request.kind} ${placeOf(request)} begins`), { run });
    if (log.loss !== undefined)
      report({ type: 'notice', text: `the log cannot be written: ${log.loss}` });
    const owner = SHARED_KINDS.includes(request.kind) ? peers?.worksFor() : undefined;
    if (owner !== undefined) note({ type: 'notice', text: aloneNotice(owner) });
    let isDone = false;
    try {
      await peers?.probed();
      const ports = { ...commandPorts, ...costs.ports, watch };
      await this.#guard({ request, ports, report: note, drain, work }, (open) =>
        this.#attempt(open, { run, isSpread, isBeside }, report),
      );
      isDone = true;
      const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
      log.write('info', `${request.kind} is done after ${seconds} s`, { run });
    } catch (cause) {
      const error = await work.explain(cause);
      const { level, why } = describeEnd(error, request);
      log.write(level, `${request.kind} has ended: ${masked(why)}`, { run });
      throw request.kind === 'update' ? faultOfUpdate(error) : error;
    } finally {
      await work.close(isDone);
      watches.end(run, !isTrial(request));
    }
  }

  /** Attempts a command that computes again after each mismatch of a graphics card. */
  async #guard(open: OpenRun, attempt: (open: OpenRun) => Promise<void>): Promise<void> {
    const { gpuGuard } = this.#parts;
    const { request, ports, drain } = open;
    if (isTrial(request)) return await attempt(open);
    if (!SHARED_KINDS.includes(request.kind)) {
      await gpuGuard.settle(drain);
      return await attempt(open);
    }
    const out = 'out' in request ? request.out : undefined;
    const command = {
      ...open,
      id: runId(ports.sha256, ['undo', ports.command?.digest ?? '', out ?? '']),
      kind: request.kind === 'release' || request.kind === 'update' ? 'release' : 'command',
      mayOverwrite: 'overwrite' in request && request.overwrite === true,
    } as const;
    await gpuGuard.carry(command, ({ isCpuOnly, mustOverwrite, ...next }) =>
      attempt({
        ...next,
        work: open.work,
        request:
          mustOverwrite && 'overwrite' in request ? { ...request, overwrite: true } : request,
        ports: isCpuOnly ? withoutOthers(next.ports) : next.ports,
        isAlone: isCpuOnly,
      }),
    );
  }

  /** @param reportUnwatched passes an event on without showing it in the overview */
  async #attempt(
    open: OpenRun,
    { run, isSpread, isBeside }: Pick<RunRecord, 'run' | 'isSpread' | 'isBeside'>,
    reportUnwatched: Report,
  ): Promise<void> {
    const { request, ports, report, drain } = open;
    const runOrdinary = (once = request, onEvent: Report = report): Promise<void> =>
      this.#runOrdinary({ ...open, request: once, report: onEvent }, isBeside ? 'now' : 'queued');
    const spreads = isSpread && (request.kind === 'release' || request.kind === 'quantize');
    if (spreads && isTrial(request)) {
      report({ type: 'notice', text: SPREAD_PLAN_NOTICE });
      await this.#start({ ...open, ports: { ...ports, network: () => undefined } });
    } else if (spreads) {
      // The watch would take the time left of a stage for that of the run.
      const tell: Report = (event) =>
        event.type === 'progress' ? reportUnwatched(event) : report(event);
      const stopReporting = reportWaiting(this.#turnParts(open, 'queued', ['home', 'guests']));
      const context = { run, ports, dispatcher: this.#parts.dispatcher, report: tell, drain };
      await spreadAndPublish(request, context, runOrdinary).finally(stopReporting);
    } else await runOrdinary();
  }

  /** Pauses concern only the runs that keep a machine busy. */
  #runOrdinary(open: OpenRun, work: WorkKind): Promise<void> {
    const { request, ports } = open;
    if (isTrial(request)) return this.#start(open);
    const network = () => this.#parts.peers?.wholeNetwork();
    if (!isQueued(request)) return this.#start({ ...open, ports: { ...ports, network } });
    const helpers = SHARED_KINDS.includes(request.kind) && !open.isAlone ? (['home'] as const) : [];
    const idle = { ...ports.offer, bytesPerSecond: 0, multiplicationsPerSecond: 0 };
    return new RunTurns(this.#turnParts(open, work, helpers)).carryOut(
      ({ computes, hasPlanned, report, drain }) =>
        this.#start({
          request: hasPlanned ? afterReplacing(request) : request,
          ports: computes ? ports : { ...ports, offer: idle },
          report,
          drain,
          work: open.work,
        }),
    );
  }

  #turnParts(
    { ports, report, drain }: OpenRun,
    work: WorkKind,
    helpers: readonly (keyof RunPeers['standings'])[],
  ): TurnParts {
    const { pauses, peers } = this.#parts;
    const all = helpers.flatMap((part) => peers?.standings[part] ?? []);
    const reachable = (): readonly Standings[] => (peers?.network() === undefined ? [] : all);
    return {
      machine: ports.machine,
      hasThreads: ports.offer.bytesPerSecond > 0,
      pause: () => pauses.why(work),
      hasHelpers: () => reachable().some(({ working }) => working.peers().some(isWorking)),
      pausedHelpers: () => reachable().flatMap(({ paused }) => paused),
      watch: (onChange) => {
        const stops = [pauses, ...all].map(({ changes }) => changes.add(onChange));
        return () => {
          for (const stop of stops) stop();
        };
      },
      report,
      drain,
    };
  }

  /** Starts again if the run moves its work, or if cached sources take the space that it needs. */
  async #start(open: OpenRun, mayTrim = true): Promise<void> {
    const { request, ports, report, drain, work } = open;
    try {
      await startRun(request, await work.place(ports), report, drain);
    } catch (error) {
      if (error instanceof MoveWork) {
        await work.move(error, report);
        return await this.#start(open, mayTrim);
      }
      const { downloads } = work;
      if (!mayTrim || isTrial(request) || !(await isDiskFull(error, downloads))) throw error;
      if (!(await trimSourceCache(downloads, 0, placeOf(request)))) throw error;
      report({ type: 'notice', text: 'deleted cached sources to make room' });
      await this.#start(open, false);
    }
  }
}

/** A coordinator with `--threads 0` then computes with the one thread that it has for hashing. */
function withoutOthers(ports: StartPorts): StartPorts {
  const { bytesPerSecond, multiplicationsPerSecond } = ports.offer;
  const offer = {
    ...ports.offer,
    bytesPerSecond: Math.max(1, bytesPerSecond),
    multiplicationsPerSecond: Math.max(1, multiplicationsPerSecond),
  };
  return { ...ports, offer, network: () => undefined };
}

function faultOfUpdate(error: unknown): unknown {
  if (!(error instanceof FaultError)) return error;
  const hint = hintOfUpdate(error.toMessage().hint);
  return new FaultError(error.kind, { ...error.detail, hint }, { cause: error });
}

function eventOfUpdate(event: RunEvent): RunEvent {
  if (event.type !== 'estimate') return event;
  const faults = event.faults.map((fault) => ({ ...fault, hint: hintOfUpdate(fault.hint) }));
  return { ...event, faults };
}

function describeEnd(
  error: unknown,
  request: RunRequest,
): { level: 'info' | 'error'; why: string } {
  const isWanted = error instanceof FaultError && error.kind.exit === exitCodes.interrupted;
  if (!isWanted) return { level: 'error', why: errorText(error) };
  // The command line stops its check as soon as it knows enough.
  return { level: 'info', why: isCheck(request) ? 'it was only checked' : errorText(error) };
}

/** Whether the error may mean that the disk of `folder` lacks space. */
async function isDiskFull(error: unknown, folder: string): Promise<boolean> {
  if (error instanceof DiskTooSmall)
    return error.diskId === (await outputFreeSpace(folder, []))?.disk;
  if (!(error instanceof FaultError)) return false;
  return error.kind === outputFaults.notEnoughDisk || isDownloadFull(error);
}
