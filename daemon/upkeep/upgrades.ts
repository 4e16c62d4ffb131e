/**
 * Both ends of `quantd upgrade`: the cluster owner signs its own package, and a member installs it.
 *
 *   the owner's version is newer ──▶ its package ──▶ signature ──▶ the installer ──▶ a restart
 */

import { setTimeout as delay } from 'node:timers/promises';
import { type Build, isOlder } from '../../proto/build.ts';
import { FaultError, reasonOf } from '../../proto/fault.ts';
import { PACKAGE_PROTOCOL } from '../../proto/peer/package-request.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import type { ClusterView, MemberView } from '../../proto/reports/cluster.ts';
import type { Upgraded } from '../../proto/reports/upkeep.ts';
import { loadIdentity } from '../adapters/disk/cluster-store.ts';
import { findInstallation, installPackage } from '../adapters/package/install-package.ts';
import { packOwn } from '../adapters/package/own-package.ts';
import type { Cluster } from '../cluster/cluster.ts';
import type { MachineLimits } from '../limits/machine-limits.ts';
import type { Clock, Log } from '../ports/index.ts';
import { every } from '../roles/shared/interval.ts';
import { Mutex } from '../util/mutex.ts';
import { upgradeFaults } from './faults.ts';
import { encodeHeader, openPackage, signPackage } from './signed-package.ts';

export interface UpgradeParts {
  readonly settings: Build & { readonly buildDirectory: string; readonly dataDirectory: string };
  readonly cluster: Cluster;
  readonly limits: MachineLimits;
  readonly clock: Clock;
  readonly log: Log;
  readonly hasRuns: () => boolean;
  /** Replaces this daemon with the installed version soon. @returns false if nothing would start that */
  readonly restart: () => boolean;
}

const LOOK_MS = 2000;
// A broken link is soon back, but each attempt downloads the package. So the wait doubles.
const RETRY_MS_MIN = 5000;
const RETRY_MS_MAX = 15 * 60_000;
// A failed installer would mostly fail again, and may have downloaded a Node for it.
const RETRY_INSTALLER_MS = 24 * 60 * 60_000;
const DOWNLOAD_MS_MAX = 30 * 60_000;
// Machines of two versions hang up on each other, which may hit a request as it begins.
const ATTEMPTS_MAX = 4;
const ATTEMPT_PAUSE_MS = 700;

export class Upgrades {
  readonly close: () => void;
  readonly #parts: UpgradeParts;
  readonly #packing = new Mutex();
  #upgrading: Promise<Upgraded> | undefined;
  /** The version that is installed, while runs put off the restart. */
  #waiting: string | undefined;
  #retryAtMs = Number.NEGATIVE_INFINITY;
  #retryMs = RETRY_MS_MIN;

  constructor(parts: UpgradeParts) {
    this.#parts = parts;
    parts.cluster.requests.answer(PACKAGE_PROTOCOL, (from) =>
      this.#packing.run(() => this.#answer(from)),
    );
    this.close = every(parts.clock, LOOK_MS, () => {
      if (this.#waiting === undefined) this.#upgradeIfAllowed();
      else this.#restartAs(this.#waiting);
    });
  }

  /** @throws FaultError, and then this version stays */
  upgrade(): Promise<Upgraded> {
    this.#upgrading ??= this.#upgrade().finally(() => {
      this.#upgrading = undefined;
    });
    return this.#upgrading;
  }

  async #upgrade(): Promise<Upgraded> {
    const { settings, cluster, log, hasRuns } = this.#parts;
    const from = settings.version;
    if (this.#waiting !== undefined) return this.#restartAs(this.#waiting);
    const view = cluster.view();
    if (findOwner(view) === undefined) {
      const why = view.visit === undefined ? {} : { why: 'a guest does not trust its coordinator' };
      throw new FaultError(upgradeFaults.notMember, why);
    }
    await cluster.resume();
    const owner = findOwner(cluster.view());
    if (owner === undefined || owner.version === from) return { from, to: from, restarts: false };
    if (owner.version !== undefined) requireNewer(owner.version, from);
    const folder = findInstallation(settings.buildDirectory);
    if (folder === undefined) throw new FaultError(upgradeFaults.notInstalled);
    if (hasRuns()) throw new FaultError(upgradeFaults.hasRuns);
    const { version, bytes } = openPackage(await this.#download(owner.peer), owner.peer);
    if (version === from) return { from, to: from, restarts: false };
    requireNewer(version, from);
    await installPackage(folder, version, bytes).catch((cause: unknown) => {
      throw new FaultError(upgradeFaults.failed, { why: reasonOf(cause) }, { cause });
    });
    log.write('info', `installed quantd ${version}, which ${owner.name} has signed`);
    this.#retryAtMs = Number.POSITIVE_INFINITY;
    return this.#restartAs(version);
  }

  /** A run may have begun during the download and the installation. Another version would begin its files again. */
  #restartAs(to: string): Upgraded {
    const { settings, hasRuns, restart } = this.#parts;
    const from = settings.version;
    this.#waiting = hasRuns() ? to : undefined;
    if (this.#waiting !== undefined) return { from, to, restarts: false, waitsForRuns: true };
    return { from, to, restarts: restart() };
  }

  async #download(owner: PeerId): Promise<Uint8Array> {
    const { requests } = this.#parts.cluster;
    const signal = AbortSignal.timeout(DOWNLOAD_MS_MAX);
    for (let attempt = 1; ; attempt++) {
      try {
        return await requests.ask(owner, PACKAGE_PROTOCOL, new Uint8Array(), signal);
      } catch (cause) {
        if (attempt === ATTEMPTS_MAX)
          throw new FaultError(upgradeFaults.noPackage, { why: reasonOf(cause) }, { cause });
        await delay(ATTEMPT_PAUSE_MS);
      }
    }
  }

  /** A member of another version works for nobody, so only its own runs and its owner's limits are in the way. */
  #upgradeIfAllowed(): void {
    const { settings, cluster, limits, clock, log, hasRuns } = this.#parts;
    if (!limits.store.limits.upgradesItself || limits.pauses.why('queued') !== undefined) return;
    if (this.#upgrading !== undefined || clock.now() < this.#retryAtMs || hasRuns()) return;
    const { version = settings.version } = findOwner(cluster.view()) ?? {};
    if (!isOlder(settings.version, version)) return;
    this.upgrade().catch((error: unknown) => {
      const hasInstallerFailed = error instanceof FaultError && error.kind === upgradeFaults.failed;
      this.#retryAtMs = clock.now() + (hasInstallerFailed ? RETRY_INSTALLER_MS : this.#retryMs);
      this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
      log.write('warn', `cannot upgrade to quantd ${version}: ${reasonOf(error)}`);
    });
  }

  async #answer(from: PeerId): Promise<Uint8Array> {
    const { settings, cluster, log } = this.#parts;
    const { state, members } = cluster.view();
    // Guests are not among the members.
    const member = members.find(({ peer }) => peer === from);
    if (state !== 'coordinator' || member === undefined)
      return encodeHeader({ refusal: 'only the cluster owner serves it, and only to members' });
    const own = await packOwn(settings.buildDirectory, settings);
    if (own === undefined) return encodeHeader({ refusal: 'it runs from a checkout without one' });
    log.write('info', `${member.name} is downloading ${own.name}`);
    const identity = await loadIdentity(settings.dataDirectory);
    return signPackage({ version: settings.version, bytes: own.bytes }, identity);
  }
}

/** Undefined unless this machine is a trusted member of another machine's cluster. */
function findOwner({ state, visit, owner, members }: ClusterView): MemberView | undefined {
  if (state !== 'member' || visit !== undefined) return undefined;
  return members.find(({ peer }) => peer === owner);
}

function requireNewer(version: string, own: string): void {
  if (isOlder(own, version)) return;
  throw new FaultError(upgradeFaults.older, { why: `it runs ${version}, and this is ${own}` });
}
