/**
 * Builds the overview: the state that the dashboard, `quantd status` and its JSON show.
 *
 *   cluster, usage of machines, records and watches of runs ──▶ Overview
 *   on a worker: the machines and the run of its coordinator (exchange.ts)
 */

import { basename } from 'node:path';
import { FaultError } from '../../proto/fault.ts';
import {
  isDoneElsewhere,
  isTrial,
  mayRetry,
  type RunRecord,
  takesTurns,
} from '../../proto/formats/run-record.ts';
import type { RunResult } from '../../proto/page/answers.ts';
import type { ClusterView, Left, MemberView } from '../../proto/reports/cluster.ts';
import { distinctName } from '../../proto/reports/cluster.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import type {
  ListedRun,
  MachineLine,
  Overview,
  RunView,
  SharedOverview,
} from '../../proto/reports/overview.ts';
import { linesOf, type RunLine } from '../../proto/reports/run-lines.ts';
import type { Status } from '../../proto/reports/status.ts';
import { type HubAccess, type RunRequest, runRequest } from '../../proto/requests/requests.ts';
import type { LocalOverviews } from '../adapters/api/overview-api.ts';
import { readLatestRecords } from '../adapters/disk/run-records.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { limitOf } from '../core/overview/bottleneck.ts';
import { machineLines, type UntimedLine } from '../core/overview/machine-lines.ts';
import type { GpuLimit } from '../limits/gpu-limit.ts';
import type { Clock } from '../ports/index.ts';
import { queueFaults } from '../roles/queue/queue-faults.ts';
import type { RunQueue } from '../roles/queue/run-queue.ts';
import { every } from '../roles/shared/interval.ts';
import { LOCAL_PEER } from '../roles/shared/offers.ts';
import type { Dispatcher } from '../roles/spread/dispatcher.ts';
import type { Settings } from '../settings.ts';
import { Exchange } from './exchange.ts';
import type { Leaving } from './leaving.ts';
import type { OwnUsage } from './own-usage.ts';
import { Results } from './results.ts';
import { viewRun, type Watched, type Watches } from './watches.ts';

interface OverviewParts {
  readonly settings: Settings;
  readonly clock: Clock;
  /** Undefined if the daemon belongs to no network. */
  readonly cluster: Cluster | undefined;
  readonly service: {
    readonly runs: RunQueue;
    readonly watches: Watches;
    readonly dispatcher: Pick<Dispatcher, 'machineRuns'>;
    readonly runsDirectory: string;
    liveRuns(): Status['runs'];
    describeModel(path: string, mmproj?: string): Promise<GgufModelReport | undefined>;
  };
  readonly usage: OwnUsage;
  readonly gpu: Pick<GpuLimit, 'cards' | 'findCards'>;
  readonly leaving: Leaving;
  /** Why this machine is paused. */
  readonly pause: (work: 'others' | 'queued') => string | undefined;
  /** Undefined if the daemon is connected to its cluster, or has none. */
  readonly storedMembership: Overview['storedMembership'];
  /** Bytes that the data directory holds for runs, caches included. */
  readonly diskBytes: () => number;
  /** The names of the coordinators that this machine works for. */
  readonly helped: () => readonly string[];
}

interface KnownRun {
  readonly record: RunRecord;
  readonly line: RunLine;
}

const TICK_MS = 1000;
// `quantd runs` has the others.
const RUNS_SHOWN = 10;

export class Overviews implements LocalOverviews {
  readonly #parts: OverviewParts;
  readonly #exchange: Exchange | undefined;
  readonly #results: Results;
  readonly #stopTicking: () => void;
  /** By fingerprint: what each machine does, and since when. */
  #since = new Map<string, { readonly what: string; readonly since: string }>();
  /** The coordinator that this machine has worked for last, unless it has had a run since. */
  #followed: string | undefined;

  constructor(parts: OverviewParts) {
    const { cluster, clock } = parts;
    this.#parts = parts;
    this.#results = new Results(parts.service);
    this.#exchange =
      cluster &&
      new Exchange({
        links: cluster.network,
        clock,
        usage: () => this.#ownUsage(),
        shared: () => (cluster.isCoordinator ? this.#shared() : undefined),
      });
    this.#stopTicking = every(clock, TICK_MS, () => this.#tick());
  }

  close(): void {
    this.#stopTicking();
    this.#results.close();
    this.#exchange?.close();
  }

  async overview(): Promise<Overview> {
    await this.#parts.gpu.findCards();
    const far = await this.#askCoordinator();
    const runs = await this.#runs();
    const { machines, run: usual } = far?.shared ?? (await this.#own(runs));
    const later = far && (await this.#findLaterRun(runs, usual));
    const run = later ?? usual;
    const { name, fingerprint, state, visit, members, trouble } = this.#view();
    const role = visit === undefined ? state : 'guest';
    const records = runs.map(({ record }) => record);
    const isReached = members.some(({ isSelf, addresses }) => isSelf && addresses.length > 0);
    const invites = role === 'coordinator' ? (this.#parts.cluster?.invites() ?? []) : [];
    return {
      ...{ name, fingerprint, role, from: far?.from, machines, run, trouble },
      isOwnRun: later && true,
      storedMembership: this.#parts.storedMembership,
      ownPause: this.#parts.pause('queued'),
      mayInvite: role === 'coordinator' && isReached,
      invites: invites.filter(({ state }) => state === 'open'),
      runs: runs
        .map(({ line, record }) => ({
          ...line,
          mayContinue: takesWorkers(record) && mayRetry(record, records),
        }))
        .reverse(),
    };
  }

  results(): Promise<RunResult[]> {
    return this.#results.list();
  }

  async failures(): Promise<ListedRun[]> {
    const records = await readLatestRecords(this.#parts.service.runsDirectory);
    const held = new Set(this.#held().map(({ run }) => run));
    const failed = records.filter(
      (record) =>
        record.state === 'failed' &&
        !held.has(record.run) &&
        takesWorkers(record) &&
        mayRetry(record, records) &&
        !isDoneElsewhere(record, records),
    );
    return linesOf(failed, [], new Date())
      .map((line) => ({ ...line, mayContinue: true }))
      .reverse();
  }

  async continue(run: number, secrets: HubAccess = {}): Promise<void> {
    const { runs, runsDirectory } = this.#parts.service;
    const records = await readLatestRecords(runsDirectory);
    const record = records.find((each) => each.run === run);
    if (record === undefined || !mayRetry(record, records))
      throw new FaultError(queueFaults.noSuchRun, { why: `run ${run}` });
    if (!runRequest.safeParse(record.request).success)
      throw new FaultError(queueFaults.otherVersion);
    await runs.retry({ ...record, request: withSecrets(record.request, secrets) });
  }

  afterTasks(leave: () => Promise<Left>): Promise<Left> {
    return this.#parts.leaving.afterTasks(leave);
  }

  #tick(): void {
    const { usage, service, helped } = this.#parts;
    const view = this.#view();
    usage.tick();
    service.watches.tick();
    // A guest and its coordinator do not trust each other, and exchange none of this.
    if (view.visit === undefined) this.#exchange?.tick();
    this.#followed = this.#running() ? undefined : (helped()[0] ?? this.#followed);
    this.#machines(this.#running(), view);
  }

  /** Undefined if this machine shows its own run, or its coordinator does not answer. */
  async #askCoordinator(): Promise<{ from: string; shared: SharedOverview } | undefined> {
    const { members, cluster, visit } = this.#view();
    const others = members.filter((one) => one.role === 'coordinator' && one.isConnected);
    const asked =
      others.find(({ name }) => name === this.#followed) ??
      others.find(({ fingerprint }) => fingerprint === cluster);
    if (asked === undefined || asked.isSelf || visit || this.#running()) return undefined;
    const shared = await this.#exchange?.ask(asked.peer);
    return shared && { from: asked.name, shared };
  }

  /** This machine's last run, if the coordinator has had none since. */
  async #findLaterRun(
    runs: readonly KnownRun[],
    far: RunView | undefined,
  ): Promise<RunView | undefined> {
    if (far?.state === 'runs' || far?.state === 'waits') return undefined;
    const later = runs.filter(
      ({ record, line }) => takesWorkers(record) && line.since > (far?.since ?? ''),
    );
    return later.length === 0 ? undefined : (await this.#own(later)).run;
  }

  /** Without what is private to the coordinator: paths, notices, and runs that take no workers. */
  async #shared(): Promise<SharedOverview> {
    const runs = (await this.#runs()).filter(({ record }) => takesWorkers(record));
    const { machines, run } = await this.#own(runs);
    const { name } = this.#view();
    const fault = run?.fault && {
      code: run.fault.code,
      what: run.fault.what,
      hint: `on ${name}: quantd attach ${run.run}`,
    };
    const outputs =
      run?.outputs.map((output) => ({ ...output, file: basename(output.file) })) ?? [];
    return {
      machines: machines.map((machine) => ({ ...machine, mayApprove: false })),
      run: run && { ...run, outputs, fault, notices: [], result: undefined },
    };
  }

  async #own(runs: readonly KnownRun[]): Promise<SharedOverview> {
    const { watches } = this.#parts.service;
    const running = this.#running();
    const latest = runs.toSorted((a, b) => a.line.since.localeCompare(b.line.since)).at(-1);
    // A resumed run waits since it was first asked for, so a run that has ended may be the latest.
    const current = running ?? this.#held().find(takesWorkers);
    const shown = runs.find(({ line }) => line.run === current?.run) ?? latest;
    if (shown === undefined) return { machines: this.#machines(running) };
    const { record, line } = shown;
    const history = await watches.historyOf(line.run);
    const watched = watches.of(line.run);
    const machines = this.#machines(running);
    const run = { ...viewRun(record, line, history), speeds: [] };
    if (watched === undefined) return { machines, run };
    const { outage } = watched.watch;
    const waitFor = (kind: 'pause' | 'hub', why: string): SharedOverview => ({
      machines,
      run: { ...run, limit: { kind, why }, secondsLeft: null },
    });
    if (record.waitsFor !== undefined) return waitFor('pause', record.waitsFor);
    if (outage !== undefined) return waitFor('hub', outage);
    const stage = stageOf(record, watched);
    if (stage === undefined) return { machines, run: { ...run, stage: null, left: 0, total: 0 } };
    const { speeds } = watched.watch;
    // Only this machine's load is known, and a spread run may be on another.
    const limit = record.isSpread ? undefined : this.#limit(stage, watched);
    // The time left is up to a tick older than the limit.
    const secondsLeft = limit?.kind === 'stuck' ? null : run.secondsLeft;
    return { machines, run: { ...run, speeds, limit, secondsLeft } };
  }

  #limit(stage: string, { watch: { snapshot, activities }, load }: Watched): RunView['limit'] {
    const view = this.#view();
    const { members } = view;
    const name = distinctName(members.find(({ isSelf }) => isSelf) ?? view, members);
    const isShared = activities !== undefined && stage !== 'verify';
    const working = members.filter(({ peer, isSelf, threads }) => {
      return threads !== 0 && activities?.has(isSelf ? LOCAL_PEER : peer);
    });
    const machines = working.map((member) => {
      const { computing = 0 } = this.#usageOf(member) ?? {};
      const hasWork = activities?.get(member.isSelf ? LOCAL_PEER : member.peer)?.work !== undefined;
      return { name: distinctName(member, members), isLocal: member.isSelf, computing, hasWork };
    });
    return limitOf({
      ...{ stage, name, disk: load.of('disk'), stuck: snapshot?.stuck() },
      processor: Math.max(load.of('hashing'), this.#parts.usage.now.computing),
      machines: isShared ? machines : undefined,
    });
  }

  #machines(record: RunRecord | undefined, cluster = this.#view()): MachineLine[] {
    const watched = record && this.#parts.service.watches.of(record.run);
    const [watch, stage] = [watched?.watch, record && watched && stageOf(record, watched)];
    const activities = stage === 'verify' ? undefined : watch?.activities;
    const run = record && { stage, activities, needs: watch?.forecast?.estimate.peers ?? [] };
    const own = watch?.history.outputs(stage).filter(({ machine }) => machine === undefined) ?? [];
    const outputBytes = own.reduce((sum, { bytesDone }) => sum + bytesDone, 0);
    const usageOf = (member: MemberView) => this.#usageOf(member, outputBytes);
    const { machineRuns } = this.#parts.service.dispatcher;
    return this.#timed(machineLines({ cluster, usageOf, run, machineRuns }));
  }

  #timed(lines: readonly UntimedLine[]): MachineLine[] {
    const [before, now] = [this.#since, new Date().toISOString()];
    this.#since = new Map();
    return lines.map((line) => {
      const [known, what] = [before.get(line.fingerprint), `${line.state} ${line.why}`];
      const since = line.since ?? (known?.what === what ? known.since : now);
      this.#since.set(line.fingerprint, { what, since });
      return { ...line, since };
    });
  }

  #usageOf({ peer, isSelf }: MemberView, outputBytes = 0) {
    return isSelf ? this.#ownUsage(outputBytes) : this.#exchange?.usageOf(peer);
  }

  #ownUsage(outputBytes = 0) {
    const { usage, diskBytes, leaving } = this.#parts;
    return { ...usage.now, diskBytes: diskBytes() + outputBytes, isLeaving: leaving.isLeaving };
  }

  /** A machine in no cluster is the only member of its own. */
  #view(): ClusterView {
    const { name, threads, ramBytes, ramBytesMax, diskBytes } = this.#parts.settings;
    const view: ClusterView = this.#parts.cluster?.view() ?? {
      ...{ state: 'none', name, fingerprint: '', listens: [], mdns: false },
      ...{ members: [], nearby: [], offers: [] },
    };
    if (view.members.some(({ isSelf }) => isSelf)) return view;
    const self: MemberView = {
      ...{ peer: '', name: view.name, fingerprint: view.fingerprint, role: 'coordinator' },
      isSelf: true,
      pause: this.#parts.pause('others'),
      isConnected: true,
      addresses: [],
      threads,
      ramBytes,
      ramBytesMax,
      diskBytes,
      cards: this.#parts.gpu.cards,
    };
    return { ...view, members: [self] };
  }

  #held(): RunRecord[] {
    return this.#parts.service.runs.records.filter(({ request }) => !isTrial(request));
  }

  /** Of several, the one that has the machines. */
  #running(): RunRecord | undefined {
    const running = this.#held().filter(({ state }) => state === 'runs');
    return running.find(takesWorkers) ?? running[0];
  }

  /** Sorted by number. */
  async #runs(): Promise<KnownRun[]> {
    // Also before the files are read, so that a run that ends meanwhile does not seem cut off.
    const before = this.#held();
    const written = await readLatestRecords(this.#parts.service.runsDirectory, RUNS_SHOWN);
    const held = this.#held();
    if (before.some(({ run }) => !held.some((one) => one.run === run))) return await this.#runs();
    const all = new Map([...written, ...held].map((record) => [record.run, record]));
    const records = [...all.values()].sort((a, b) => a.run - b.run);
    const lines = linesOf(records, this.#parts.service.liveRuns(), new Date());
    return records.flatMap((record, at) => (lines[at] ? { record, line: lines[at] } : []));
  }
}

/** Undefined between two stages, where a run reads texts or plans. */
function stageOf({ progress }: RunRecord, { watch }: Watched): string | undefined {
  if (progress === undefined) return undefined;
  const isOver = progress.bytesDone >= progress.bytesTotal && watch.snapshot === undefined;
  return isOver && progress.stage !== 'stopping' ? undefined : progress.stage;
}

const takesWorkers = (record: RunRecord): boolean => takesTurns({ ...record, isBeside: false });

/** A paused run still has its own secrets. A token goes only to the hub that it is meant for. */
function withSecrets(request: RunRequest, { url, token, login, ...route }: HubAccess): RunRequest {
  if (!('hub' in request) || request.hub === undefined) return request;
  const mayLogIn = request.hub.url === url && request.hub.token === undefined;
  return { ...request, hub: { ...route, ...(mayLogIn && { token, login }), ...request.hub } };
}
