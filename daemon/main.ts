/**
 * The daemon's entry point: creates the adapters and wires them to the roles.
 *
 *   settings ──▶ kernels, source, outputs, local API ──▶ roles/runs/run.ts
 *
 * The main thread handles requests, files and decisions; arithmetic and hashing run on the addon's
 * own threads.
 */

import { hash, randomInt } from 'node:crypto';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import type { Build } from '../proto/build.ts';
import { jsonLine, printable, printableLines } from '../proto/encoding/escape.ts';
import { FaultError } from '../proto/fault.ts';
import { LOG_FOLDER } from '../proto/formats/log-entry.ts';
import { RUNS_FOLDER } from '../proto/formats/run-record.ts';
import type { Hello } from '../proto/peer/peer-messages.ts';
import type { HelpView, Status } from '../proto/reports/status.ts';
import type { SelfTests } from '../proto/self-tests.ts';
import { apiFaults } from './adapters/api/api-faults.ts';
import { serveLocalApi } from './adapters/api/local-api.ts';
import { type PageFiles, PageServer } from './adapters/api/page-server.ts';
import { openDataDirectory } from './adapters/disk/data-directory.ts';
import { keptName, openDurableFiles, openDurableFolders } from './adapters/disk/durable-files.ts';
import { openFinishedFiles } from './adapters/disk/finished-files.ts';
import { DiskFragmentStore } from './adapters/disk/fragment-store.ts';
import type { Lock } from './adapters/disk/lock-file.ts';
import { errorText, LogFile } from './adapters/disk/log-file.ts';
import { openRunRecords } from './adapters/disk/run-records.ts';
import { withWeights } from './adapters/disk/weights-file.ts';
import { readTestOptions } from './adapters/gpu/card.ts';
import { GpuJobs } from './adapters/gpu/gpu-jobs.ts';
import { openCardShares, withGpuLayers } from './adapters/gpu/gpu-layers.ts';
import { MachineGpu } from './adapters/gpu/machine-gpu.ts';
import { type ForwardAddon, loadForward, loadScratchSizes } from './adapters/native/forward.ts';
import { freeMemory } from './adapters/native/free-memory.ts';
import { loadFileLock, loadKernels } from './adapters/native/kernels.ts';
import { loadSystemCalls } from './adapters/native/system.ts';
import { withCalls } from './adapters/network/calls.ts';
import { cpuSeconds } from './adapters/system/cpu-clock.ts';
import { rm } from './adapters/system/files.ts';
import { keepAwake } from './adapters/system/keep-awake.ts';
import { system } from './adapters/system/system.ts';
import {
  guardUncaughtErrors,
  isLateStreamError,
  isLeakedHandleError,
} from './adapters/system/uncaught-errors.ts';
import type { StartNode } from './cluster/cluster-node.ts';
import {
  type OpenClusterOptions,
  type OpenedCluster,
  openCluster,
} from './cluster/open-cluster.ts';
import { readStoredMembership } from './cluster/stored-membership.ts';
import { addIntegerSums } from './core/importance/partial-sums.ts';
import { cleanName } from './core/membership/names.ts';
import { planRegisters } from './core/models/forward/registers.ts';
import { limitHeapGrowth } from './heap.ts';
import { Lifetime } from './lifetime.ts';
import { followPauses } from './limits/follow-pauses.ts';
import { type MachineLimits, openLimits } from './limits/machine-limits.ts';
import { openGpuGuard } from './open-gpu-guard.ts';
import { Leaving } from './overview/leaving.ts';
import { Overviews } from './overview/overviews.ts';
import { OwnUsage } from './overview/own-usage.ts';
import type { Clock } from './ports/index.ts';
import type { TuningTools } from './ports/tuning.ts';
import { exitForRestart, type RestartCause } from './restart.ts';
import { GuestLedger } from './roles/guests/ledger.ts';
import type { MeasureTools } from './roles/pass/prepare-measure.ts';
import { benchmarkMultiplying, multipliedWeights } from './roles/shared/benchmark-matmul.ts';
import { delegateLinks } from './roles/shared/delegate-links.ts';
import { Service, type ServicePeers } from './service.ts';
import {
  memoryBytes,
  parseSettings,
  type Settings,
  socketPath,
  withStoredLimits,
} from './settings.ts';
import { Storage } from './upkeep/storage.ts';
import { Upkeep } from './upkeep/upkeep.ts';
import { limitIdleBuffers } from './util/buffer-pool.ts';
import { once } from './util/once.ts';
import { type Tools, workForOthers } from './work-for-others.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => hash('sha256', bytes, 'buffer');
const clock: Clock = {
  now: () => performance.now(),
  after: (milliseconds, work) => {
    const timer = setTimeout(work, milliseconds);
    return () => clearTimeout(timer);
  },
};

declare const QUANTD_BUILD: Build;
declare const QUANTD_PAGE: PageFiles;
declare const QUANTD_SELF_TESTS: SelfTests;

async function main(): Promise<void> {
  const buildDirectory = dirname(fileURLToPath(import.meta.url));
  const given = parseSettings(process.argv.slice(2), process.env, {
    buildDirectory,
    addonPath: join(buildDirectory, 'kernels', 'quantd.node'),
    textDirectory: join(buildDirectory, 'texts'),
    ...QUANTD_BUILD,
    selfTests: QUANTD_SELF_TESTS,
  });
  const { dataDirectory, nameGiven } = given;
  const lockFile = loadFileLock(given.addonPath);
  system.useNativeCalls(loadSystemCalls(given.addonPath));
  const { lock, notices } = await openDataDirectory(dataDirectory, lockFile);
  const name = (await keptName(dataDirectory, nameGiven)) ?? given.name;
  const limits = await openLimits(dataDirectory, clock);
  // A machine whose disk is full must still start, and has the limits until it stops.
  await limits.store.change(given.givenLimits).catch(() => undefined);
  const settings = withStoredLimits({ ...given, name }, limits.store.stored);
  const log = openLog(settings);
  for (const notice of notices) log.write('warn', notice);
  await begin(settings, limits, lock, log, notices).catch((error: unknown) => {
    log.write('error', `the daemon cannot start: ${errorText(error)}`);
    throw error;
  });
}

/** Only the process that has locked the directory may write the log. */
function openLog({ dataDirectory, name, logsMessages, hub }: Settings): LogFile {
  const log = new LogFile({
    directory: join(dataDirectory, LOG_FOLDER),
    machine: cleanName(name),
    hasMessages: logsMessages,
    onLoss: (why) => process.stderr.write(`quantd: the log cannot be written: ${printable(why)}\n`),
  });
  log.hide(hub.token);
  guardUncaughtErrors();
  process.on('uncaughtExceptionMonitor', (error) => {
    if (isLeakedHandleError(error)) log.write('warn', error.message);
    else if (!isLateStreamError(error))
      log.write('error', `the daemon crashed: ${errorText(error)}`);
  });
  return log;
}

// Hashing so few bytes takes less time than handing them to another thread and back.
const HASHED_HERE_BYTES_MAX = 32 * 1024;

/** Refining goes to the card, and small hashes stay on this thread. */
function withGpuJobs(addon: ReturnType<typeof loadKernels>, gpu: MachineGpu) {
  const jobs = new GpuJobs(addon, gpu);
  const hash = async (bytes: Uint8Array): Promise<Uint8Array> =>
    bytes.length <= HASHED_HERE_BYTES_MAX ? new Uint8Array(sha256(bytes)) : addon.sha256(bytes);
  const quantize: GpuJobs['quantize'] = (job) => jobs.quantize(job);
  return { ...addon, quantize, sha256: hash };
}

/** The kernels, on the CPU and on the graphics cards. */
function openDevices(settings: Settings, limits: MachineLimits, log: LogFile) {
  const usage = new OwnUsage(clock, settings.threads);
  const native = {
    addonPath: settings.addonPath,
    // A machine that computes nothing for others still hashes, and executes its own runs.
    threads: Math.max(1, settings.threads),
    isa: settings.isa,
  };
  const addon = loadKernels(native);
  const gpu = new MachineGpu({
    options: {
      ...native,
      buildDirectory: settings.buildDirectory,
      ...readTestOptions(process.env),
    },
    cpu: addon,
    log,
  });
  limits.gpu.follow(gpu, settings, log);
  const kernels = usage.timeQuantizing(withGpuJobs(addon, gpu));
  const openForward: MeasureTools['openForward'] = ({ threads, mayUseGpu } = {}) => {
    const cpu = forwardOpener(settings)(threads);
    return usage.timeLayers(mayUseGpu ? withGpuLayers(cpu, gpu, addIntegerSums) : cpu);
  };
  const forwardTools = {
    openForward,
    findCardShare: openCardShares(() => forwardOpener(settings)(1)),
    sizeScratch: loadScratchSizes({ ...native, planRegisters }),
    openTuning: () => usage.timeTuning(forwardOpener(settings)()),
    multiplicationsPerSecond: multiplyingSpeed(settings, openForward, clock),
  };
  return { usage, gpu, kernels, forwardTools };
}

/** Everything that executes runs, for this machine and for others. */
async function openWork(settings: Settings, limits: MachineLimits, log: LogFile) {
  const { usage, gpu, kernels, forwardTools } = openDevices(settings, limits, log);
  const { multiplicationsPerSecond } = forwardTools;
  const ledger = await GuestLedger.open(openDurableFiles(settings.dataDirectory));
  const opened = await openPeering(settings, {
    ledger,
    limits,
    kernels,
    sha256,
    clock,
    log,
    multiplicationsPerSecond,
  });
  const tools = await measureTools(settings, opened?.hello, forwardTools);
  const ports = { settings, kernels, clock, sha256, tools, limits };
  const leaving = new Leaving();
  const helps = (): readonly HelpView[] => working?.helps() ?? [];
  const peers = opened && peersOf(opened);
  const gpuGuard = await openGpuGuard({ ...ports, gpu, log, peers });
  // Not earlier, or it would disturb the benchmarks of the CPU.
  if (opened !== undefined && settings.threads > 0) limits.gpu.keepCardsTimed();
  const service: Service = new Service({
    ...ports,
    gpu,
    gpuGuard,
    log,
    helps,
    guestAccess: { ledger, guestNetwork: opened?.guests.guestNetwork },
    records: await openRunRecords(join(settings.dataDirectory, RUNS_FOLDER)),
    peers,
  });
  const working = opened && (await workForOthers(opened, leaving, service, ports));
  const storage = new Storage({
    ports: service.ports,
    runs: service.runs,
    runsDirectory: service.runsDirectory,
    workFolders: service.workFolders,
    log,
    isHelping: () => (working?.works.size ?? 0) > 0,
    workCount: () => working?.works.begunCount ?? 0,
  });
  await storage.start();
  const overviews = new Overviews({
    ...{ settings, clock, service, usage, leaving, cluster: opened?.cluster },
    pause: (work) => limits.pauses.why(work),
    gpu: limits.gpu,
    // A damaged cluster state must not keep this machine from its own runs; `up` and `join` report it.
    storedMembership: opened
      ? undefined
      : await readStoredMembership(settings.dataDirectory).catch(() => undefined),
    diskBytes: () => storage.heldBytes,
    helped: () => helps().map(({ machine }) => machine),
  });
  const isWorking = (): boolean => service.runs.hasWork || (working?.works.size ?? 0) > 0;
  keepAwake(system, isWorking, log);
  followPauses(limits.pauses, clock, log, () => freeMemory(settings.addonPath));
  return { kernels, gpu, opened, working, service, overviews, storage };
}

function peersOf({ cluster, guests, hello }: OpenedCluster): ServicePeers {
  const network = withCalls(guests.standings.home.working, clock);
  const whole = { ...network, ...delegateLinks(cluster.network) };
  return {
    network: () => (cluster.isCoordinator ? network : undefined),
    wholeNetwork: () => (cluster.isCoordinator ? whole : undefined),
    standings: guests.standings,
    worksFor: () => cluster.worksFor,
    probed: () => cluster.probed(),
    bytesPerSecond: hello.bytesPerSecond,
    multiplicationsPerSecond: hello.multiplicationsPerSecond,
  };
}

async function begin(
  settings: Settings,
  limits: MachineLimits,
  lock: Lock,
  log: LogFile,
  notices: readonly string[],
): Promise<void> {
  limitHeapGrowth();
  limitIdleBuffers((settings.ramBytesMax ?? settings.ramBytes) / 8);
  const { kernels, gpu, opened, working, service, overviews, storage } = await openWork(
    settings,
    limits,
    log,
  );
  const cliScript = join(settings.buildDirectory, 'cli.mjs');
  const page = new PageServer(settings.dataDirectory, QUANTD_PAGE, cliScript);
  const path = socketPath(settings.dataDirectory);
  const { idleSeconds, isChild } = settings;
  const lifetime = new Lifetime({
    idleMs: idleSeconds && idleSeconds * 1000,
    socket: path,
    end: () => end(),
    leave: () => process.exit(0),
    hasWork: () => service.runs.hasWork || page.hasWork,
  });
  const restart = (cause: RestartCause): boolean => {
    const exit = exitForRestart(settings, lifetime, cause);
    if (exit === undefined) return false;
    isReplaced = true;
    log.write('info', `restarting with ${cause}`);
    // The request that has asked for it is answered first.
    setImmediate(() => leaveAfter(stop, log, exit));
    return true;
  };
  const cluster = opened?.cluster;
  const hasRuns = (): boolean => service.runs.hasWork;
  const upkeep = new Upkeep({ settings, limits, cluster, storage, clock, log, hasRuns, restart });
  const server = await serveLocalApi(path, service, {
    cluster,
    upkeep,
    overviews,
    page,
    log,
    onRequest: () => lifetime.touch(),
    endWorkForOthers: async () => working?.works.endAll(),
    end: () => {
      isReplaced = true;
      end();
    },
  });
  let isReplaced = false;
  const stop = once(async () => {
    lifetime.stop();
    await page.pauseImports();
    await service.close(isReplaced);
    await page.close();
    overviews.close();
    upkeep.close();
    await working?.stop();
    await opened?.cluster.close();
    await server.close();
    gpu.close();
    kernels.close();
    await rm(path, { force: true });
    if (settings.peering !== undefined) log.write('info', 'the daemon is stopping');
    await lock.release();
  });
  const end = (): void => leaveAfter(stop, log);
  lifetime.begin();
  endOn(isChild, end, lifetime);
  if (settings.peering?.begins === 'up') {
    await opened?.cluster.up().catch(async (error: unknown) => {
      await stop();
      throw error;
    });
  }
  if (settings.resumes) {
    await service.runs.resume();
    page.resumeImports();
  }
  reportStart(service.status(), settings, log, notices);
}

function reportStart(
  status: Status,
  { peering }: Settings,
  log: LogFile,
  notices: readonly string[],
): void {
  const { version, isa, threads, pid } = status;
  // The daemon of a single command has only its run to report.
  if (peering !== undefined)
    log.write('info', `quantd ${version} started: ${isa}, ${threads} threads, pid ${pid}`);
  process.stdout.write(jsonLine({ status, notices }));
}

/** Multiplications a second of this machine, timed at the first call. */
function multiplyingSpeed(
  { dataDirectory }: Settings,
  openForward: MeasureTools['openForward'],
  clock: Clock,
): () => Promise<number> {
  return once(async () => {
    const forward = openForward();
    try {
      return await withWeights(dataDirectory, multipliedWeights(), (path) =>
        benchmarkMultiplying(path, forward, { ...clock, cpuSeconds }),
      );
    } finally {
      forward.close();
    }
  });
}

function leaveAfter(
  stop: () => Promise<void>,
  log: LogFile,
  exit = (): void => process.exit(0),
): void {
  stop().then(exit, (error: unknown) => {
    log.write('error', `the daemon could not stop cleanly: ${errorText(error)}`);
    process.stderr.write(`${printableLines(inspect(error))}\n`);
    process.exit(1);
  });
}

/** Undefined for the daemon of a single command, which opens no port. */
async function openPeering(
  settings: Settings,
  ports: Omit<OpenClusterOptions, 'settings' | 'peering' | 'startNode'>,
): Promise<OpenedCluster | undefined> {
  const { peering } = settings;
  if (peering === undefined) return undefined;
  // Loaded only if needed: most commands need no network.
  const { PeerNode } = await import('./adapters/network/peer-node.ts');
  const startNode: StartNode = (options) => PeerNode.start(options);
  return openCluster({ ...ports, settings, peering, startNode });
}

function forwardOpener({ addonPath, threads, isa }: Settings) {
  return (wanted?: number): ForwardAddon =>
    loadForward({ addonPath, planRegisters, threads: wanted ?? Math.max(1, threads), isa });
}

/** Everything that this machine needs to compute an imatrix, for its own runs and those of others. */
async function measureTools(
  { dataDirectory, ramBytes, ramBytesMax, diskBytes = Number.POSITIVE_INFINITY }: Settings,
  hello: Hello | undefined,
  forward: TuningTools &
    Pick<Tools, 'openForward' | 'sizeScratch' | 'findCardShare' | 'multiplicationsPerSecond'>,
): Promise<Tools> {
  const fragments = join(dataDirectory, 'leaves');
  return {
    ...forward,
    measurements: openDurableFolders(join(dataDirectory, 'measurements')),
    finished: openFinishedFiles(join(dataDirectory, 'matrices')),
    store: await DiskFragmentStore.open(fragments, hello?.diskBytes ?? diskBytes),
    cacheBytes: Math.max(0, memoryBytes() - ramBytes - RESERVED_BYTES),
    memoryBytesMax: ramBytesMax,
    drawNumber: () => randomInt(2 ** 31),
  };
}

// Memory for the process itself and for other programs, beside tasks.
const RESERVED_BYTES: number = 512 * 1024 * 1024;

/**
 * A daemon stops on the first signal. One that belongs to a command also stops when the command says so through
 * the pipe. If the pipe breaks, the command has gone, and the daemon first finishes its runs.
 */
function endOn(isChild: boolean, end: () => void, lifetime: Lifetime): void {
  if (isChild) {
    const lose = (): void => lifetime.lose();
    process.stdin.once('data', end).once('end', lose).once('error', lose);
  }
  // Closing the terminal does not stop the daemon.
  process.on('SIGHUP', () => undefined);
  process.stderr.on('error', () => undefined);
  let signals = 0;
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.on(signal, () => {
      signals++;
      // The second signal exits immediately: finished work is on disk, the rest is recomputed.
      if (signals > 1) process.exit(130);
      end();
    });
  }
}

// The command may be interrupted before it has read the status. The daemon then exits when it is idle.
process.stdout.on('error', () => undefined);

main().catch((error: unknown) => {
  const why = `it cannot start: ${String(error)}`;
  const known = error instanceof FaultError ? error : new FaultError(apiFaults.unexpected, { why });
  const fault = known.toMessage();
  // Otherwise waiting for the end of standard input would keep the process alive.
  process.stdout.write(jsonLine({ fault }), () => process.exit(fault.exit));
});
