/**
 * Answers the local API with the runs and the adapters of this daemon.
 *
 *   LocalService calls ──▶ roles/queue/, roles/inputs/inspect.ts with this machine's adapters
 */

import { statSync } from 'node:fs';
import { join, parse } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { ASSIGNMENTS_FOLDER } from '../proto/assignment.ts';
import { buildOf } from '../proto/build.ts';
import { isCheck, placeOf, RUNS_FOLDER } from '../proto/formats/run-record.ts';
import type { GgufModelReport } from '../proto/reports/gguf-model.ts';
import type { InspectReport } from '../proto/reports/inspect.ts';
import type { HelpView, Status } from '../proto/reports/status.ts';
import type { HubAccess } from '../proto/requests/requests.ts';
import { messageOf } from './adapters/api/api-faults.ts';
import type { LocalRecipes } from './adapters/api/recipe-api.ts';
import { loadIdentity } from './adapters/disk/cluster-store.ts';
import { cryptography, startDigest } from './adapters/disk/cryptography.ts';
import { openDurableFolders } from './adapters/disk/durable-files.ts';
import { openFolderFiles } from './adapters/disk/folder-files.ts';
import { isFolderInUse, releaseFolder, takeFolder } from './adapters/disk/folders-in-use.ts';
import type { LogFile } from './adapters/disk/log-file.ts';
import { openOutputDirectory, outputFreeSpace, peekOutput } from './adapters/disk/output-files.ts';
import { openRebuildFolder } from './adapters/disk/rebuild-folder.ts';
import { openReleaseFolder } from './adapters/disk/release-folder.ts';
import { readHistory } from './adapters/disk/run-records.ts';
import { openSource, openSourceFile } from './adapters/disk/source/source-directory.ts';
import { withWeights } from './adapters/disk/weights-file.ts';
import { WorkFolders } from './adapters/disk/work-folders.ts';
import { openPublishTarget } from './adapters/hub/hub-publish.ts';
import { listReleases } from './adapters/hub/list-releases.ts';
import type { Allowance } from './adapters/hub/open-hub.ts';
import { isHubSource, openHub, transportOf } from './adapters/hub/open-hub.ts';
import type { Addon } from './adapters/native/kernels.ts';
import { pageOutTo } from './adapters/native/page-out.ts';
import { system } from './adapters/system/system.ts';
import { openChatTemplate } from './adapters/text/chat-template.ts';
import { openTextTokenizer } from './adapters/text/text-tokenizer.ts';
import { parseToml } from './adapters/text/toml.ts';
import type { Sha256 } from './core/ids/unit-id.ts';
import { publicKeyOf } from './core/membership/peer-id.ts';
import type { MachineLimits } from './limits/machine-limits.ts';
import { runNotifyCommand } from './notify-command.ts';
import { Watches } from './overview/watches.ts';
import type { Bandwidth } from './ports/bandwidth.ts';
import type { Gpu } from './ports/gpu.ts';
import type { Clock, LocalService, PublishTarget, Source } from './ports/index.ts';
import type { RunRecords } from './ports/queue.ts';
import type { TuningTools } from './ports/tuning.ts';
import type { GpuGuard } from './roles/gpu/gpu-guard.ts';
import type { GuestAccess } from './roles/guests/guest-network.ts';
import { describeModel } from './roles/import/describe-model.ts';
import { inspectFile, inspectRemote } from './roles/inputs/inspect.ts';
import { openModelSource } from './roles/lora/open-adapter.ts';
import type { MeasureTools } from './roles/pass/prepare-measure.ts';
import { RunQueue } from './roles/queue/run-queue.ts';
import { choose } from './roles/runs/choose.ts';
import { checkRecipe, listRecipes, recipeOfFile, showRecipe } from './roles/runs/recipes.ts';
import type { SourceOptions } from './roles/runs/run-ports.ts';
import type { Offer } from './roles/shared/offers.ts';
import { Builder, type BuilderPorts } from './roles/spread/builder.ts';
import { Dispatcher } from './roles/spread/dispatcher.ts';
import type { StartPorts } from './roles/start-run.ts';
import { RunCarrier, type RunPeers } from './run-carrier.ts';
import type { Settings } from './settings.ts';
import { timingPorts } from './timing-ports.ts';

// Each sample wakes the daemon; at 10 ms that was most of what an idle one cost.
const DELAY_RESOLUTION_MS = 250;

interface ServiceOptions {
  readonly settings: Settings;
  readonly kernels: Addon;
  readonly sha256: Sha256;
  readonly clock: Clock;
  /** Undefined if the daemon belongs to no network. */
  readonly peers: ServicePeers | undefined;
  readonly tools: MeasureTools & TuningTools;
  readonly guestAccess?: GuestAccess;
  readonly gpu: Pick<Gpu, 'cards' | 'time'>;
  readonly gpuGuard: GpuGuard;
  readonly log: LogFile;
  readonly limits: MachineLimits;
  readonly records: RunRecords;
  /** What this machine has done for runs of others; a machine may be there several times. */
  readonly helps: () => readonly HelpView[];
}

export interface ServicePeers extends RunPeers {
  readonly bytesPerSecond: number;
  readonly multiplicationsPerSecond: number;
}

export class Service implements LocalService {
  readonly recipes: LocalRecipes;
  readonly runs: RunQueue;
  readonly watches: Watches;
  readonly builder: Builder;
  readonly dispatcher: Dispatcher;
  readonly gpuGuard: GpuGuard;
  readonly workFolders: WorkFolders;
  readonly #settings: Settings;
  readonly #kernels: Addon;
  readonly #log: LogFile;
  readonly #helps: ServiceOptions['helps'];
  readonly #ports: StartPorts;
  readonly #limits: MachineLimits;
  readonly #delay = monitorEventLoopDelay({ resolution: DELAY_RESOLUTION_MS });

  constructor(options: ServiceOptions) {
    const { settings, kernels, sha256, clock, peers, tools, log, helps } = options;
    this.gpuGuard = options.gpuGuard;
    this.workFolders = new WorkFolders(settings.dataDirectory);
    this.#helps = helps;
    this.#limits = options.limits;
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
      openPublishTarget: (...target) => this.#openPublishTarget(...target),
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
      ...timingPorts({ ...options, isMember: peers !== undefined }),
      openOutputs: (directory) => openOutputDirectory(directory, kernels),
      peekOutput,
      kernels,
      sha256,
      clock,
      splitPath: (path) => {
        const { dir, base } = parse(system.toPortablePath(path));
        return { directory: dir, file: base };
      },
      offer: ownOffer(options),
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
      wallClock: Date.now,
      selfTests: settings.selfTests,
    };
    this.recipes = recipesOf(this.#ports);
    this.watches = this.#openWatches();
    this.builder = new Builder(
      { ...this.#ports, assignments: assignmentsIn(settings) },
      this.gpuGuard,
    );
    this.dispatcher = this.#openDispatcher();
    this.runs = this.#openQueue(options);
  }

  /** Opens a folder, a file or a repository as it is, without the base model of an adapter. */
  open(
    source: string,
    options: SourceOptions & { readonly allowance?: Allowance; readonly bandwidth?: Bandwidth },
  ): Promise<Source> {
    const {
      hub: access = {},
      keepSource: keep = false,
      signal,
      dryRun,
      isLongLived,
      notify,
      allowance,
      bandwidth = this.#limits.bandwidth,
    } = options;
    const { dataDirectory } = this.#settings;
    const hashFile: Addon['sha256File'] = (...asked) => this.#kernels.sha256File(...asked);
    const hashing = { hashFile, digestCache: join(dataDirectory, 'source-digests.json') };
    if (!isHubSource(source)) return openSource(source, { ...hashing, signal, notify });
    this.#log.hide(access.token);
    const directory = options.downloads ?? join(dataDirectory, 'hub');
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
      allowance,
      bandwidth,
    });
  }

  get ports(): StartPorts {
    return this.#ports;
  }

  get runsDirectory(): string {
    return join(this.#settings.dataDirectory, RUNS_FOLDER);
  }

  #openPublishTarget(repository: string, access: HubAccess): PublishTarget {
    const directory = join(this.#settings.dataDirectory, 'uploads');
    return openPublishTarget(repository, access, directory, this.#limits.bandwidth);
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

  #openDispatcher(): Dispatcher {
    const { pauses } = this.#limits;
    const isPaused = (): boolean => pauses.why('queued') !== undefined;
    return new Dispatcher(this.#ports, this.builder, { isPaused, changes: pauses.changes });
  }

  #openQueue({ records, log, peers, kernels, limits }: ServiceOptions): RunQueue {
    const carrier = new RunCarrier({
      ports: this.#ports,
      peers,
      pauses: limits.pauses,
      watches: this.watches,
      dispatcher: this.dispatcher,
      gpuGuard: this.gpuGuard,
      log,
      spent: () => kernels.spent(),
      workFolders: this.workFolders,
      mapFile: kernels.mapFile,
    });
    return new RunQueue({
      records,
      log,
      messageOf,
      date: () => new Date(),
      check: (request) => {
        if ('hub' in request && request.hub !== undefined) transportOf('', request.hub);
      },
      notify: (record) => runNotifyCommand(record, log),
      carryOut: (...run) => carrier.carryOut(...run),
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

  describeModel(path: string, mmproj?: string): Promise<GgufModelReport | undefined> {
    return describeModel(path, this.#ports, mmproj);
  }

  listReleases(pattern: string, hub: HubAccess, signal: AbortSignal): Promise<string[]> {
    this.#log.hide(hub.token);
    return listReleases(pattern, hub, signal);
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
      limits: this.#limits.store.stored.options,
      pause: this.#limits.pauses.why('others'),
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
  const folders = openDurableFolders(directory);
  const listIdle = async (): Promise<string[]> => {
    const idle = (await folders.list()).filter((id) => !isFolderInUse(join(directory, id)));
    const changedMs = (id: string): number =>
      statSync(join(directory, id), { throwIfNoEntry: false })?.mtimeMs ?? 0;
    return idle.sort((one, other) => changedMs(other) - changedMs(one));
  };
  return { ...folders, pin, listIdle };
}

function ownOffer({ settings, peers, gpu }: ServiceOptions): Offer {
  return {
    threads: settings.threads,
    cards: { list: () => gpu.cards, time: (kind) => gpu.time(kind) },
    memoryBytes: settings.ramBytes,
    bytesPerSecond: peers?.bytesPerSecond ?? 1,
    multiplicationsPerSecond: peers?.multiplicationsPerSecond ?? 1,
  };
}

function recipesOf(ports: StartPorts): LocalRecipes {
  return {
    list: listRecipes,
    show: async (ftype) => showRecipe(ftype),
    from: (request) => recipeOfFile(request, ports, new AbortController().signal),
    choose: (request, notify, signal) => choose(request, ports, notify, signal),
    check: (request) => checkRecipe(request, ports, new AbortController().signal),
  };
}
