/**
 * The daemon's entry point: creates the adapters and wires them to the roles.
 *
 *   settings ──▶ kernels, source, outputs, local API ──▶ roles/runs/run.ts
 *
 * The main thread handles requests, files and decisions; arithmetic and hashing run on the addon's
 * own threads.
 */

import './polyfill.ts';
import { createHash, randomInt } from 'node:crypto';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import type { Build } from '../proto/build.ts';
import { printable, printableLines } from '../proto/encoding/escape.ts';
import type { HelpView } from '../proto/events/events.ts';
import { FaultError } from '../proto/fault.ts';
import { LOG_FOLDER } from '../proto/formats/log-entry.ts';
import { RUNS_FOLDER, takesTurns } from '../proto/formats/run-record.ts';
import type { Hello } from '../proto/peer/peer-messages.ts';
import type { SelfTests } from '../proto/self-tests.ts';
import { apiFaults } from './adapters/api/api-faults.ts';
import { serveLocalApi } from './adapters/api/local-api.ts';
import { type PageFiles, PageServer } from './adapters/api/page-server.ts';
import { loadIdentity } from './adapters/disk/cluster-store.ts';
import { openDataDirectory } from './adapters/disk/data-directory.ts';
import { keptName, openDurableFiles, openDurableFolders } from './adapters/disk/durable-files.ts';
import { openFinishedFiles } from './adapters/disk/finished-files.ts';
import { DiskFragmentStore } from './adapters/disk/fragment-store.ts';
import { openHeldData } from './adapters/disk/held-data.ts';
import { openHeldOutputs } from './adapters/disk/held-outputs.ts';
import type { Lock } from './adapters/disk/lock-file.ts';
import { errorText, LogFile } from './adapters/disk/log-file.ts';
import { openRunRecords } from './adapters/disk/run-records.ts';
import { withWeights } from './adapters/disk/weights-file.ts';
import { openHubOrigin, withoutToken } from './adapters/hub/hub-origin.ts';
import { CACHE_TRIM_MS, trimSourceCache } from './adapters/hub/source-cache.ts';
import { loadForward } from './adapters/native/forward.ts';
import { type Addon, loadFileLock, loadKernels } from './adapters/native/kernels.ts';
import { loadSystemCalls } from './adapters/native/system.ts';
import { CallHandlers } from './adapters/network/call-handlers.ts';
import { withCalls } from './adapters/network/calls.ts';
import { isLateStreamError } from './adapters/network/late-stream-errors.ts';
import { cpuSeconds } from './adapters/system/cpu-clock.ts';
import { rm } from './adapters/system/files.ts';
import { keepAwake } from './adapters/system/keep-awake.ts';
import { system } from './adapters/system/system.ts';
import { assignedAccess } from './cluster/assigned-access.ts';
import type { StartNode } from './cluster/cluster-node.ts';
import {
  type OpenClusterOptions,
  type OpenedCluster,
  openCluster,
} from './cluster/open-cluster.ts';
import type { Sha256 } from './core/ids/unit-id.ts';
import { cleanName } from './core/membership/names.ts';
import { planRegisters } from './core/models/forward/registers.ts';
import { limitHeapGrowth } from './heap.ts';
import { Lifetime } from './lifetime.ts';
import { Leaving } from './overview/leaving.ts';
import { Overviews } from './overview/overviews.ts';
import { OwnUsage } from './overview/own-usage.ts';
import type { Clock } from './ports/index.ts';
import type { TuningKernels, TuningTools } from './ports/tuning.ts';
import { GuestLedger } from './roles/guests/ledger.ts';
import type { MeasureTools } from './roles/measure/prepare-measure.ts';
import { OriginPieces } from './roles/proof/origin-pieces.ts';
import { dropAbandoned } from './roles/runs/clean.ts';
import { benchmarkMultiplying, multipliedWeights } from './roles/shared/benchmark-matmul.ts';
import { TuneWorker } from './roles/worker/tune-worker.ts';
import { Worker } from './roles/worker/worker.ts';
import { Service } from './service.ts';
import { memoryBytes, parseSettings, type Settings, socketPath } from './settings.ts';
import { once } from './util/once.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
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
  const settings = { ...given, name };
  const log = openLog(settings);
  for (const notice of notices) log.write('warn', notice);
  await begin(settings, lock, log, notices).catch((error: unknown) => {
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
  process.on('uncaughtExceptionMonitor', (error) => {
    if (!isLateStreamError(error)) log.write('error', `the daemon crashed: ${errorText(error)}`);
  });
  return log;
}

// Hashing so few bytes takes less time than handing them to another thread and back.
const HASHED_HERE_BYTES_MAX = 32 * 1024;

/** Everything that executes runs, for this machine and for others. */
async function openWork(settings: Settings, log: LogFile) {
  const usage = new OwnUsage(clock, settings.threads);
  const addon = loadKernels({
    addonPath: settings.addonPath,
    // A machine that computes nothing for others still hashes, and executes its own runs.
    threads: Math.max(1, settings.threads),
    isa: settings.isa,
  });
  const hash = async (bytes: Uint8Array): Promise<Uint8Array> =>
    bytes.length <= HASHED_HERE_BYTES_MAX ? new Uint8Array(sha256(bytes)) : addon.sha256(bytes);
  const kernels = usage.timeQuantizing({ ...addon, sha256: hash });
  const openForward: MeasureTools['openForward'] = (threads) =>
    usage.timeLayers(forwardOpener(settings)(threads));
  const multiplicationsPerSecond = multiplyingSpeed(settings, openForward, clock);
  const ledger = await GuestLedger.open(openDurableFiles(settings.dataDirectory));
  const opened = await openPeering(settings, {
    ledger,
    kernels,
    sha256,
    clock,
    log,
    multiplicationsPerSecond,
  });
  const forwardTools = {
    openForward,
    openTuning: () => usage.timeTuning(forwardOpener(settings)()),
    int8MultiplicationsPerSecond: multiplyingSpeed(settings, openForward, clock, 'I8'),
    multiplicationsPerSecond,
  };
  const tools = await measureTools(settings, opened?.hello, forwardTools);
  const ports = { settings, kernels, clock, sha256, tools };
  const network = opened && withCalls(opened.cluster.network, clock);
  const leaving = new Leaving();
  const helps = (): readonly HelpView[] => working?.helps() ?? [];
  const service: Service = new Service({
    ...ports,
    log,
    helps,
    guestAccess: { ledger, guestNetwork: opened?.guests.guestNetwork },
    records: await openRunRecords(join(settings.dataDirectory, RUNS_FOLDER)),
    peers: opened && {
      network: () => (opened.cluster.isCoordinator ? network : undefined),
      worksFor: () => opened.cluster.worksFor,
      probed: () => opened.cluster.probed(),
      bytesPerSecond: opened.hello.bytesPerSecond,
      multiplicationsPerSecond: opened.hello.multiplicationsPerSecond,
    },
  });
  const working = opened && (await workForOthers(opened, leaving, service, ports));
  const overviews = new Overviews({
    ...{ settings, clock, service, usage, leaving, cluster: opened?.cluster },
    diskBytes: () => tools.store.takenBytes,
    helped: () => helps().map(({ machine }) => machine),
  });
  const isWorking = (): boolean => service.runs.hasWork || (working?.works.size ?? 0) > 0;
  keepAwake(system, isWorking, log);
  return { kernels, opened, working, service, overviews };
}

async function begin(
  settings: Settings,
  lock: Lock,
  log: LogFile,
  notices: readonly string[],
): Promise<void> {
  for (const { path } of await dropAbandoned(openHeldData(settings.dataDirectory))) {
    log.write('info', `${path} was removed: it had not been resumed for a month`);
  }
  const trim = () => trimSourceCache(join(settings.dataDirectory, 'hub')).catch(() => false);
  await trim();
  setInterval(() => void trim(), CACHE_TRIM_MS).unref();
  limitHeapGrowth();
  const { kernels, opened, working, service, overviews } = await openWork(settings, log);
  const cliScript = join(settings.buildDirectory, 'cli.mjs');
  const page = new PageServer(settings.dataDirectory, QUANTD_PAGE, cliScript);
  const path = socketPath(settings.dataDirectory);
  const { idleSeconds, isChild } = settings;
  const lifetime = new Lifetime({
    idleMs: idleSeconds && idleSeconds * 1000,
    socket: path,
    end: () => end(),
    leave: () => process.exit(0),
    hasWork: () => service.runs.hasWork,
  });
  const server = await serveLocalApi(path, service, {
    cluster: opened?.cluster,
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
    await service.close(isReplaced);
    await page.close();
    overviews.close();
    await working?.stop();
    await opened?.cluster.close();
    await server.close();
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
  if (settings.resumes) await service.runs.resume();
  const { version, isa, threads, pid } = service.status();
  // The daemon of a single command has only its run to report.
  if (settings.peering !== undefined) {
    log.write('info', `quantd ${version} started: ${isa}, ${threads} threads, pid ${pid}`);
  }
  process.stdout.write(`${JSON.stringify({ status: service.status(), notices })}\n`);
}

/** Multiplications a second of this machine, timed at the first call. */
function multiplyingSpeed(
  { dataDirectory }: Settings,
  openForward: MeasureTools['openForward'],
  clock: Clock,
  precision?: 'I8',
): () => Promise<number> {
  return once(async () => {
    const forward = openForward();
    try {
      return await withWeights(dataDirectory, multipliedWeights(), (path) =>
        benchmarkMultiplying(path, forward, { ...clock, cpuSeconds }, precision),
      );
    } finally {
      forward.close();
    }
  });
}

function leaveAfter(stop: () => Promise<void>, log: LogFile): void {
  stop().then(
    () => process.exit(0),
    (error: unknown) => {
      log.write('error', `the daemon could not stop cleanly: ${errorText(error)}`);
      process.stderr.write(`${printableLines(inspect(error))}\n`);
      process.exit(1);
    },
  );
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

type Tools = MeasureTools & TuningTools & { readonly store: DiskFragmentStore };

function forwardOpener({ addonPath, threads, isa }: Settings) {
  return (wanted?: number): TuningKernels =>
    loadForward({ addonPath, planRegisters, threads: wanted ?? Math.max(1, threads), isa });
}

/** Everything that this machine needs to compute an imatrix, for its own runs and those of others. */
async function measureTools(
  { dataDirectory, ramBytes, ramBytesMax, diskBytes = Number.POSITIVE_INFINITY }: Settings,
  hello: Hello | undefined,
  forward: TuningTools & Pick<Tools, 'openForward' | 'multiplicationsPerSecond'>,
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

interface WorkerPorts {
  readonly settings: Settings;
  readonly kernels: Addon;
  readonly clock: Clock;
  readonly sha256: Sha256;
  readonly tools: Tools;
}

/** Starts to work for runs of other machines. */
async function workForOthers(
  { cluster, guests, hello }: OpenedCluster,
  leaving: Leaving,
  service: Service,
  { settings, tools, ...ports }: WorkerPorts,
): Promise<{ helps: () => HelpView[]; works: CallHandlers; stop: () => Promise<void> }> {
  const { store } = tools;
  const { sign } = await loadIdentity(settings.dataDirectory);
  const openOrigin = guests.worker.origin(
    (origin, signal) => openHubOrigin(origin, settings.hub, signal),
    (origin, signal) => openHubOrigin(origin, withoutToken(settings.hub), signal),
  );
  const isGuest = (): boolean => guests.worker.isGuest;
  const origins = new OriginPieces({ ...ports, store, hasher: ports.kernels, openOrigin, isGuest });
  const network = guests.worker.links(cluster.network);
  const outputs = openHeldOutputs(join(settings.dataDirectory, 'outputs'), ports.kernels);
  const own = { network, sign, origins, outputs, disk: store, memoryBytes: settings.ramBytes };
  const worker = new Worker({ ...ports, ...tools, ...own });
  const tuneWorker = new TuneWorker({ ...ports, ...tools, network });
  const { builder } = service;
  const accessTo = assignedAccess({
    ...{ settings, hello, guest: guests.worker, open: service.open.bind(service) },
    isBusy: () => service.runs.records.some(takesTurns),
  });
  const methods = {
    ...worker.methods,
    ...tuneWorker.methods,
    ...builder.methods({ links: network, accessTo }),
  };
  const works = new CallHandlers(
    network,
    ports.clock,
    guests.worker.methods(leaving.guard(methods)),
  );
  const stopWorker = await worker.start();
  const stopServing = network.serve(builder.provider);
  const helps = (): HelpView[] => [
    ...worker.helps,
    ...tuneWorker.helps,
    ...builder.helps(network.peers()),
  ];
  return { helps, works, stop: () => works.stop().then(stopServing).then(stopWorker) };
}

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
  process.stdout.write(`${JSON.stringify({ fault })}\n`, () => process.exit(fault.exit));
});
