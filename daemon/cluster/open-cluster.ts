/**
 * Builds the Cluster of a daemon from its settings, files and kernels.
 *
 *   settings, data directory, kernels ──▶ openCluster ──▶ Cluster
 */

import type { Build } from '../../proto/build.ts';
import { buildOf } from '../../proto/build.ts';
import { printable } from '../../proto/encoding/escape.ts';
import type { Hello } from '../../proto/peer/peer-messages.ts';
import type { LimitOptions } from '../../proto/requests/limit-options.ts';
import type { HubAccess } from '../../proto/requests/requests.ts';
import type { SelfTests } from '../../proto/self-tests.ts';
import {
  loadIdentity,
  openClusterStore,
  setIdentityAside,
} from '../adapters/disk/cluster-store.ts';
import { cryptography } from '../adapters/disk/cryptography.ts';
import { openDurableFiles } from '../adapters/disk/durable-files.ts';
import { freeBytes } from '../adapters/disk/free-space.ts';
import { transportFor, withoutToken } from '../adapters/hub/hub-origin.ts';
import { cpuSeconds } from '../adapters/system/cpu-clock.ts';
import { Internet } from '../adapters/wan/internet.ts';
import { CONTRACT, type Sha256 } from '../core/ids/unit-id.ts';
import { cleanName } from '../core/membership/names.ts';
import { programDigest } from '../core/plan/used-kernels.ts';
import type { MachineLimits } from '../limits/machine-limits.ts';
import type { Clock, Kernels, Log, TransferKernels } from '../ports/index.ts';
import type { GuestLedger } from '../roles/guests/ledger.ts';
import { Membership } from '../roles/membership/membership.ts';
import { benchmarkSpeed } from '../roles/shared/benchmark-speed.ts';
import { GuestWorker } from '../roles/worker/guest-worker.ts';
import { Cluster } from './cluster.ts';
import type { StartNode } from './cluster-node.ts';
import { cpuQuota } from './cpu-quota.ts';
import { followMembership } from './follow-membership.ts';
import { Guests } from './guests.ts';
import { PackageOffer } from './package-offer.ts';
import type { Peering } from './reachability.ts';
import { Reachability } from './reachability.ts';

/** The settings of a daemon that concern its cluster. */
export interface MachineSettings extends Build {
  readonly dataDirectory: string;
  readonly name: string;
  /** Memory for running tasks. */
  readonly ramBytes: number;
  /** Without `--ram`: the memory that a layer may take if it needs more than `ramBytes`. */
  readonly ramBytesMax?: number | undefined;
  /** All of this machine's memory, or its control group's limit. */
  readonly totalMemoryBytes: number;
  /** Disk that peers may use here; undefined for no limit but the disk. */
  readonly diskBytes: number | undefined;
  /** With 0 it computes nothing for others, and executes its own runs with one thread. */
  readonly threads: number;
  /** The directory of the bundled program. */
  readonly buildDirectory: string;
  /** The results that the self-tests of the built kernels must have. */
  readonly selfTests: SelfTests;
  /** The only hub from which it downloads for runs of others; with this user's token, unless it is a guest. */
  readonly hub: HubAccess;
  /** The limits that its command has given, which it stores. */
  readonly givenLimits: LimitOptions;
}

export interface OpenClusterOptions {
  readonly settings: MachineSettings;
  readonly peering: Peering;
  readonly kernels: Kernels & TransferKernels;
  readonly sha256: Sha256;
  readonly clock: Clock;
  readonly startNode: StartNode;
  readonly log: Log;
  readonly ledger: GuestLedger;
  readonly limits: MachineLimits;
  /** See Hello. */
  readonly multiplicationsPerSecond: () => Promise<number>;
}

export interface OpenedCluster {
  readonly cluster: Cluster;
  readonly hello: Hello;
  readonly guests: Guests;
}

/** The cluster, not started yet, and the greeting that this machine sends. */
export async function openCluster(options: OpenClusterOptions): Promise<OpenedCluster> {
  const { settings, peering, kernels, sha256, clock, startNode, log } = options;
  const { dataDirectory } = settings;
  const { store, clusterBandwidth } = options.limits;
  if (peering.hasNewIdentity) await setIdentityAside(dataDirectory);
  const membership = await Membership.open({
    identity: await loadIdentity(dataDirectory),
    cryptography,
    store: openClusterStore(dataDirectory),
    wallClock: () => Date.now(),
  });
  const reach = new Reachability(dataDirectory, peering);
  // A machine that accepts no connections is not announced.
  const mdns = reach.isOpen;
  const cores = await cpuQuota();
  const offered = async (benchmark: () => Promise<number>): Promise<number> =>
    settings.threads === 0
      ? 0
      : Math.ceil((await benchmark()) * Math.min(1, cores / settings.threads));
  const hello: Hello = {
    kind: 'hello',
    ...buildOf(settings),
    contract: CONTRACT,
    selfTests: programDigest(sha256, settings.selfTests),
    name: cleanName(settings.name),
    isa: kernels.info.isa,
    threads: settings.threads,
    ramBytes: settings.ramBytes,
    ramBytesMax: settings.ramBytesMax,
    totalMemoryBytes: settings.totalMemoryBytes,
    diskBytes: Math.min(
      settings.diskBytes ?? (await halfOfFree(dataDirectory)),
      options.limits.store.clusterLimits.diskBytes ?? Number.POSITIVE_INFINITY,
    ),
    bytesPerSecond: await offered(() => benchmarkSpeed(kernels, clock, cpuSeconds)),
    multiplicationsPerSecond: await offered(options.multiplicationsPerSecond),
  };
  const complain = (sentence: string): void => {
    log.write('warn', sentence);
    process.stderr.write(`quantd: ${printable(sentence)}\n`);
  };
  const internet = new Internet({ ...peering.internet, say: complain });
  // An announced address leads to one port only, so the package cannot be served there.
  const isOffering = peering.begins === 'up' && peering.lan && peering.announce.length === 0;
  await followMembership(membership, options.limits, settings.givenLimits, peering.hasNewIdentity);
  const guests = await openGuests(options, membership);
  guests.checkLimits(settings.givenLimits);
  const cluster = new Cluster({
    membership,
    guests,
    startNode,
    hello,
    clock,
    reach,
    internet,
    mdns,
    offer: isOffering
      ? new PackageOffer(settings.buildDirectory, buildOf(settings), log)
      : undefined,
    kernels,
    uploadPace: () =>
      store.clusterSpeeds.upload === undefined ? undefined : clusterBandwidth.upload,
    log,
    complain,
  });
  return { cluster, hello, guests };
}

async function openGuests(
  { settings, clock, sha256, ledger, limits }: OpenClusterOptions,
  membership: Membership,
): Promise<Guests> {
  const { hub, version, dataDirectory } = settings;
  const worker = await GuestWorker.open({
    limits: () => limits.store.limits,
    spendDownload: (bytes) => limits.pauses.spendDownload(bytes),
    sha256,
    files: openDurableFiles(dataDirectory),
    isGuest: () => membership.isGuest,
    sign: (message) => membership.ports.identity.sign(message),
    checkHub: (origin) => transportFor(origin, withoutToken(hub)),
  });
  limits.store.changes.add(() => worker.agreements.notify());
  return new Guests({ membership, ledger, worker, limits, hub, version, clock });
}

// What a machine offers without --disk if its disk reports no size.
const UNKNOWN_DISK_OFFER_BYTES = 64 * 1024 ** 3;

/** Other programs need space too. */
async function halfOfFree(directory: string): Promise<number> {
  const free = await freeBytes(directory);
  return Number.isFinite(free) ? Math.floor(free / 2) : UNKNOWN_DISK_OFFER_BYTES;
}
