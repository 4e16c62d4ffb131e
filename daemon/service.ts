/**
 * Answers the local API with the runs and the adapters of this daemon.
 *
 *   LocalService calls ──▶ roles/queue/, roles/inputs/inspect.ts with this machine's adapters
 */

import { join, parse } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { ASSIGNMENTS_FOLDER } from '../proto/assignment.ts';
import { buildOf } from '../proto/build.ts';
import { withoutTextNames } from '../proto/encoding/redact.ts';
import type { HelpView, Report, RunEvent, Status } from '../proto/events/events.ts';
import { exitCodes, FaultError } from '../proto/fault.ts';
import {
  isCheck,
  isTrial,
  placeOf,
  RUNS_FOLDER,
  type RunRecord,
} from '../proto/formats/run-record.ts';
import type { GgufModelReport } from '../proto/reports/gguf-model.ts';
import type { CleanReport, CleanRequest } from '../proto/reports/held-data.ts';
import type { InspectReport } from '../proto/reports/inspect.ts';
import type { HubAccess, RunRequest } from '../proto/requests/requests.ts';
import { messageOf } from './adapters/api/api-faults.ts';
import type { LocalRecipes } from './adapters/api/recipe-api.ts';
import { loadIdentity } from './adapters/disk/cluster-store.ts';
import { cryptography, startDigest } from './adapters/disk/cryptography.ts';
import { openDurableFolders } from './adapters/disk/durable-files.ts';
import { openFolderFiles } from './adapters/disk/folder-files.ts';
import { releaseFolder, takeFolder } from './adapters/disk/folders-in-use.ts';
import { openHeldData } from './adapters/disk/held-data.ts';
import { errorText, type LogFile } from './adapters/disk/log-file.ts';
import { openOutputDirectory, outputFreeSpace, peekOutput } from './adapters/disk/output-files.ts';
import { openRebuildFolder } from './adapters/disk/rebuild-folder.ts';
import { openReleaseFolder } from './adapters/disk/release-folder.ts';
import { readHistory } from './adapters/disk/run-records.ts';
import { openSource, openSourceFile } from './adapters/disk/source/source-directory.ts';
import { withWeights } from './adapters/disk/weights-file.ts';
import { openPublishTarget } from './adapters/hub/hub-publish.ts';
import type { Pace } from './adapters/hub/open-hub.ts';
import { isHubSource, openHub, transportOf } from './adapters/hub/open-hub.ts';
import { isDownloadFull, trimSourceCache } from './adapters/hub/source-cache.ts';
import type { Addon } from './adapters/native/kernels.ts';
import { pageOutTo } from './adapters/native/page-out.ts';
import { cpuSeconds } from './adapters/system/cpu-clock.ts';
import { system } from './adapters/system/system.ts';
import { openChatTemplate } from './adapters/text/chat-template.ts';
import { openTextTokenizer } from './adapters/text/text-tokenizer.ts';
import { parseToml } from './adapters/text/toml.ts';
import { identifyCommand } from './core/ids/command-digest.ts';
import type { Sha256 } from './core/ids/unit-id.ts';
import { publicKeyOf } from './core/membership/peer-id.ts';
import { Watches } from './overview/watches.ts';
import type { Clock, LocalService, Log, Network, Source } from './ports/index.ts';
import type { RunRecords } from './ports/queue.ts';
import type { TuningTools } from './ports/tuning.ts';
import type { GuestAccess } from './roles/guests/guest-network.ts';
import { describeModel } from './roles/import/describe-model.ts';
import { inspectFile, inspectRemote } from './roles/inputs/inspect.ts';
import { openModelSource } from './roles/lora/open-adapter.ts';
import type { MeasureTools } from './roles/measure/prepare-measure.ts';
import { RunQueue } from './roles/queue/run-queue.ts';
import { choose } from './roles/runs/choose.ts';
import { clean } from './roles/runs/clean.ts';
import { Costs } from './roles/runs/costs.ts';
import { DiskTooSmall } from './roles/runs/disk-space.ts';
import { findNamedOutput } from './roles/runs/output-paths.ts';
import { checkRecipe, listRecipes, recipeOfFile, showRecipe } from './roles/runs/recipes.ts';
import type { SourceOptions } from './roles/runs/run-ports.ts';
import { outputFaults } from './roles/shared/faults.ts';
import { countLocalLeases } from './roles/shared/offers.ts';
import { Builder, type BuilderPorts } from './roles/spread/builder.ts';
import { Dispatcher } from './roles/spread/dispatcher.ts';
import { spreadRun } from './roles/spread/spread-run.ts';
import { type StartPorts, startRun } from './roles/start-run.ts';
import type { Settings } from './settings.ts';

// Each sample wakes the daemon; at 10 ms that was most of what an idle one cost.
const DELAY_RESOLUTION_MS = 250;

const SPREAD_PLAN_NOTICE =
  'with --spread, one machine makes this model alone; the estimate is for this one';

// The commands that a coordinator shares with its workers.
const SHARED_KINDS: readonly RunRequest['kind'][] = [
  'quantize',
  'release',
  'imatrix',
  'score',
  'tune',
  'reproduce',
];

const aloneNotice = (owner: string): string =>
  `this machine is a worker, so the command runs here alone. To use the cluster, run it on ${owner}, or leave and join again with a token from: quantd invite --role coordinator`;

interface ServiceOptions {
  readonly settings: Settings;
  readonly kernels: Addon;
  readonly sha256: Sha256;
  readonly clock: Clock;
  /** Undefined if the daemon belongs to no network. */
  readonly peers: ServicePeers | undefined;
  readonly tools: MeasureTools & TuningTools;
  readonly guestAccess?: GuestAccess;
  readonly log: LogFile;
  readonly records: RunRecords;
  /** What this machine has done for runs of others; a machine may be there several times. */
  readonly helps: () => readonly HelpView[];
}

interface ServicePeers {
  /** The network for this machine's runs; undefined if it may not give leases. */
  readonly network: () => Network | undefined;
  /** The name of the cluster owner, if this machine is only a worker. */
  readonly worksFor: () => string | undefined;
  /** Resolves when the speeds of the present links are known. */
  readonly probed: () => Promise<void>;
  readonly bytesPerSecond: number;
  readonly multiplicationsPerSecond: number;
}

export class Service implements LocalService {
  readonly recipes: LocalRecipes;
  readonly runs: RunQueue;
  readonly watches: Watches;
  readonly builder: Builder;
  readonly dispatcher: Dispatcher;
  readonly #settings: Settings;
  readonly #kernels: Addon;
  readonly #log: LogFile;
  readonly #helps: ServiceOptions['helps'];
  readonly #ports: StartPorts;
  readonly #peers: ServicePeers | undefined;
  readonly #delay = monitorEventLoopDelay({ resolution: DELAY_RESOLUTION_MS });

  constructor(options: ServiceOptions) {
    const { settings, kernels, sha256, clock, peers, tools, log, helps } = options;
    this.#helps = helps;
    this.#peers = peers;
    this.#settings = settings;
    this.#kernels = kernels;
    this.#log = log;
    this.#delay.enable();
    this.#ports = {
      ...tools,
      guestAccess: options.guestAccess,
      openSource: (source: string, options: SourceOptions = {}) =>
        openModelSource(source, options, {
          kernels,
          sha256,
          open: (name) => this.open(name, options),
        }),
      openFile: openSourceFile,
      openPublishTarget: (repository, access) =>
        openPublishTarget(repository, access, join(settings.dataDirectory, 'uploads')),
      findPictures: async (card, repository) =>
        (await import('./adapters/text/card-pictures.ts')).findPictures(card, repository),
      openRelease: (path) => openReleaseFolder(path, kernels),
      openRebuild: openRebuildFolder,
      verify: cryptography.verify,
      openTokenizer: openTextTokenizer,
      openTemplate: openChatTemplate,
      async *readTable(table) {
        yield* (await import('./adapters/text/tables.ts')).readTable(table);
      },
      parseToml,
      textDirectory: settings.textDirectory,
      freeSpaceOf: outputFreeSpace,
      dataDirectory: settings.dataDirectory,
      withWeights: (bytes, use) => withWeights(settings.dataDirectory, bytes, use),
      machine: settings.name,
      totalMemoryBytes: settings.totalMemoryBytes,
      spentSeconds: () => {
        const { compute, hash } = kernels.spent();
        return { kernels: cpuSeconds(() => compute + hash), process: cpuSeconds() };
      },
      openOutputs: (directory) => openOutputDirectory(directory, kernels),
      peekOutput,
      kernels,
      sha256,
      clock,
      splitPath: (path) => {
        const { dir, base } = parse(system.toPortablePath(path));
        return { directory: dir, file: base };
      },
      offer: {
        leasesMax: countLocalLeases(settings.threads),
        memoryBytes: settings.ramBytes,
        bytesPerSecond: peers?.bytesPerSecond ?? 1,
        multiplicationsPerSecond: peers?.multiplicationsPerSecond ?? 1,
      },
      network: () => peers?.network(),
      isSigned: (peer, message, signature) => {
        const key = publicKeyOf(peer);
        return key !== undefined && cryptography.verify(key, message, signature);
      },
      repeats: { share: settings.repeatShare, draw: Math.random },
      placements: openDurableFolders(join(settings.dataDirectory, 'placements')),
      openFolder: openFolderFiles,
      // Loads the package only if there is a model card.
      parseYaml: async (text) => (await import('./adapters/text/yaml.ts')).parseYaml(text),
      identity: () => loadIdentity(settings.dataDirectory),
      startDigest,
      pageOut: pageOutTo(settings.dataDirectory, kernels.mapFile),
      build: buildOf(settings),
      programUrl: settings.url,
      selfTests: settings.selfTests,
    };
    this.recipes = recipesOf(this.#ports);
    this.watches = this.#openWatches();
    this.runs = this.#openQueue(options);
    this.builder = new Builder({ ...this.#ports, assignments: assignmentsIn(settings) });
    this.dispatcher = new Dispatcher(this.#ports, this.builder);
  }

  /** Opens a folder, a file or a repository as it is, without the base model of an adapter. */
  open(source: string, options: SourceOptions & { readonly pace?: Pace }): Promise<Source> {
    const {
      hub: access = {},
      keepSource: keep = false,
      signal,
      dryRun,
      isLongLived,
      notify,
      pace,
    } = options;
    const { dataDirectory } = this.#settings;
    const hashFile: Addon['sha256File'] = (...asked) => this.#kernels.sha256File(...asked);
    const hashing = { hashFile, digestCache: join(dataDirectory, 'source-digests.json') };
    if (!isHubSource(source)) return openSource(source, { ...hashing, signal, notify });
    this.#log.hide(access.token);
    const directory = join(dataDirectory, 'hub');
    return openHub(source, {
      ...hashing,
      hashPieces: (...asked) => this.#kernels.sha256Pieces(...asked),
      directory,
      access,
      keep,
      signal,
      dryRun,
      isLongLived,
      notify,
      pace,
    });
  }

  get runsDirectory(): string {
    return join(this.#settings.dataDirectory, RUNS_FOLDER);
  }

  #openWatches(): Watches {
    const { clock, offer, network } = this.#ports;
    const others = (): number[] =>
      network()
        ?.peers()
        .map(({ hello }) => hello.bytesPerSecond) ?? [];
    return new Watches({
      clock,
      speed: () => others().reduce((sum, speed) => sum + speed, offer.bytesPerSecond),
      readHistory: (run) => readHistory(this.runsDirectory, run),
    });
  }

  #openQueue({ records, log }: ServiceOptions): RunQueue {
    return new RunQueue({
      records,
      log,
      messageOf,
      date: () => new Date(),
      check: (request) => {
        if ('hub' in request && request.hub !== undefined) transportOf('', request.hub);
      },
      notify: (record) => notify(record, log),
      carryOut: (...run) => this.#carryOut(...run),
    });
  }

  async #carryOut(
    run: number,
    request: RunRequest,
    report: Report,
    drain: AbortSignal,
    isSpread: boolean,
  ): Promise<void> {
    const { sha256, build } = this.#ports;
    const named = findNamedOutput(request, this.#ports);
    const command = identifyCommand(sha256, request, build.version, named?.file);
    const commandPorts = { ...this.#ports, command };
    const costs = new Costs(commandPorts, () => this.#kernels.spent());
    const watch = this.watches.begin(run, request, () => costs.now(), report);
    const masked = (text: string): string => withoutTextNames(text, [request]);
    const note = (event: RunEvent): void => {
      if (event.type === 'notice') this.#log.write('warn', masked(event.text), { run });
      watch.onEvent(costs.complete(event));
    };
    const startMs = performance.now();
    if ('hub' in request) this.#log.hide(request.hub?.token);
    this.#log.write('info', masked(`${request.kind} ${placeOf(request)} begins`), { run });
    const { loss } = this.#log;
    if (loss !== undefined) {
      report({ type: 'notice', text: `the log cannot be written: ${loss}` });
    }
    const owner = SHARED_KINDS.includes(request.kind) ? this.#peers?.worksFor() : undefined;
    if (owner !== undefined) note({ type: 'notice', text: aloneNotice(owner) });
    try {
      await this.#peers?.probed();
      const ports = { ...commandPorts, ...costs.ports, watch };
      const runOrdinary = (): Promise<void> => this.#start(request, ports, note, drain);
      const spreads = isSpread && (request.kind === 'release' || request.kind === 'quantize');
      if (spreads && isTrial(request)) {
        note({ type: 'notice', text: SPREAD_PLAN_NOTICE });
        await this.#start(request, { ...ports, network: () => undefined }, note, drain);
      } else if (spreads) {
        // The watch would take the time left of a stage for that of the run.
        const tell: Report = (event) => (event.type === 'progress' ? report(event) : note(event));
        const { dispatcher } = this;
        await spreadRun(request, { run, ports, dispatcher, report: tell, drain, runOrdinary });
      } else await runOrdinary();
      const seconds = ((performance.now() - startMs) / 1000).toFixed(1);
      this.#log.write('info', `${request.kind} is done after ${seconds} s`, { run });
    } catch (error) {
      const isWanted = error instanceof FaultError && error.kind.exit === exitCodes.interrupted;
      const level = isWanted ? 'info' : 'error';
      this.#log.write(level, `${request.kind} has ended: ${masked(errorText(error))}`, { run });
      throw error;
    } finally {
      this.watches.end(run, !isTrial(request));
    }
  }

  /** Tries again without the cached sources if their disk is full. */
  async #start(...[request, ports, report, drain]: Parameters<typeof startRun>): Promise<void> {
    await startRun(request, ports, report, drain).catch(async (error: unknown) => {
      const downloads = join(this.#settings.dataDirectory, 'hub');
      if (isTrial(request) || !(await isDiskFull(error, downloads))) throw error;
      if (!(await trimSourceCache(downloads, 0, placeOf(request)))) throw error;
      report({ type: 'notice', text: 'deleted cached sources to make room' });
      await startRun(request, ports, report, drain);
    });
  }

  async inspect(path: string, hub?: HubAccess): Promise<InspectReport> {
    if (isHubSource(path))
      return inspectRemote(await this.#ports.openSource(path, { hub, dryRun: true }));
    const file = await openSourceFile(path);
    try {
      return await inspectFile(file, path);
    } finally {
      await file.close();
    }
  }

  describeModel(path: string): Promise<GgufModelReport | undefined> {
    return describeModel(path, this.#ports);
  }

  clean(request: CleanRequest): Promise<CleanReport> {
    const { placements, store } = this.#ports;
    const held = openHeldData(this.#settings.dataDirectory, store);
    const awaited = this.runs.awaited.map((record) => record.request);
    return clean(request, { held, placements, awaited, records: this.runs.records });
  }

  status(): Status {
    const { dataDirectory, name, ramBytes, ramBytesMax, diskBytes } = this.#settings;
    const { isa, isas, threads } = this.#kernels.info;
    // The measured delay includes the interval of the measurement.
    const eventLoopDelayMs = this.#delay.percentile(99) / 1e6 - DELAY_RESOLUTION_MS;
    this.#delay.reset();
    return {
      ...buildOf(this.#settings),
      pid: process.pid,
      dataDirectory,
      name,
      uptimeSeconds: process.uptime(),
      isa,
      isas,
      threads,
      ramBytes,
      ramBytesMax,
      diskBytes: diskBytes ?? null,
      residentBytes: process.memoryUsage.rss(),
      manner: this.#settings.manner,
      helps: joinHelps(this.#helps()),
      eventLoopDelayMs: Math.max(0, eventLoopDelayMs),
      runs: this.liveRuns(),
    };
  }

  liveRuns(): Status['runs'] {
    const shown = this.runs.records.filter(({ request }) => !isCheck(request));
    return shown.map(({ run, request, state, progress, machines }) => ({
      run,
      machines,
      kind: request.kind,
      source: placeOf(request),
      stage: state === 'waits' ? 'waits' : 'plan',
      bytesDone: 0,
      bytesTotal: 0,
      ...progress,
    }));
  }

  /**
   * Pauses every run and waits for them.
   * @param isReplaced whether another daemon continues them at once
   */
  async close(isReplaced: boolean = false): Promise<void> {
    await this.runs.close(isReplaced);
    this.#delay.disable();
  }
}

/** One for each machine. */
function joinHelps(helps: readonly HelpView[]): HelpView[] {
  const joined = new Map<string, HelpView>();
  for (const help of helps) {
    const { steps = 0, sourceBytes = 0, outputs = 0 } = joined.get(help.machine) ?? {};
    joined.set(help.machine, {
      machine: help.machine,
      steps: steps + help.steps,
      sourceBytes: sourceBytes + help.sourceBytes,
      outputs: outputs + help.outputs,
      tunedLayers: help.tunedLayers ?? joined.get(help.machine)?.tunedLayers,
      repository: help.repository ?? joined.get(help.machine)?.repository,
    });
  }
  return [...joined.values()];
}

function assignmentsIn({ dataDirectory }: Settings): BuilderPorts['assignments'] {
  const directory = join(dataDirectory, ASSIGNMENTS_FOLDER);
  const pin = (id: string) => {
    takeFolder(join(directory, id));
    return () => releaseFolder(join(directory, id));
  };
  return { ...openDurableFolders(directory), pin };
}

function recipesOf(ports: StartPorts): LocalRecipes {
  return {
    list: listRecipes,
    show: async (ftype) => showRecipe(ftype),
    from: (request) => recipeOfFile(request, ports, new AbortController().signal),
    choose: (request) => choose(request, ports, new AbortController().signal),
    check: (request) => checkRecipe(request, ports, new AbortController().signal),
  };
}

// Runs the user's command when a run has ended, in the folder where the user typed it, with
// the result in its environment

function notify(record: RunRecord, log: Log): void {
  const { notify: wanted, run, state, request, fault } = record;
  if (wanted === undefined) return;
  const told = {
    QUANTD_RUN: String(run),
    QUANTD_STATE: state,
    QUANTD_KIND: request.kind,
    QUANTD_SOURCE: placeOf(request),
    QUANTD_WHY: fault === undefined ? '' : `${fault.code} ${fault.what}`,
  };
  const fail = (why: string): void => {
    log.write('warn', `the --notify command failed: ${why}`, { run });
  };
  const child = system.startShell(wanted.command, wanted.directory, { ...process.env, ...told });
  child.once('error', (error) => fail(error.message));
  child.once('exit', (code, signal) => {
    if (code !== 0) fail(`it exited with ${signal ?? code}`);
  });
  child.unref();
}

/** Whether the error may mean that the disk of `folder` lacks space. */
async function isDiskFull(error: unknown, folder: string): Promise<boolean> {
  if (error instanceof DiskTooSmall)
    return error.diskId === (await outputFreeSpace(folder, []))?.disk;
  if (!(error instanceof FaultError)) return false;
  return error.kind === outputFaults.notEnoughDisk || isDownloadFull(error);
}
