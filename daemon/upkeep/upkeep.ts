/** Answers the requests of proto/reports/upkeep.ts, for this machine or for another one. */

import { FaultError } from '../../proto/fault.ts';
import type { CleanReport, CleanRequest } from '../../proto/reports/held-data.ts';
import type {
  LimitsRequest,
  LimitsView,
  LocalUpkeep,
  PauseRequest,
  PauseView,
  Upgraded,
} from '../../proto/reports/upkeep.ts';
import {
  CLUSTER_NAMES,
  changeLimits,
  flagOf,
  LIMIT_NAMES,
  type LimitOptions,
  optionFaults,
  parseLimits,
} from '../../proto/requests/limit-options.ts';
import type { UpkeepAnswer, UpkeepRequest } from '../../proto/upkeep-messages.ts';
import { apiFaults } from '../adapters/api/api-faults.ts';
import type { Cluster } from '../cluster/cluster.ts';
import { OwnLimits } from './own-limits.ts';
import { RemoteUpkeep } from './remote-upkeep.ts';
import type { Storage } from './storage.ts';
import { type UpgradeParts, Upgrades } from './upgrades.ts';

interface UpkeepParts extends Omit<UpgradeParts, 'cluster' | 'restart'> {
  readonly settings: UpgradeParts['settings'] & { readonly name: string };
  /** Undefined if the daemon belongs to no network. */
  readonly cluster: Cluster | undefined;
  readonly storage: Storage;
  /** Replaces this daemon soon. @returns false if nothing would start the next one */
  readonly restart: (cause: 'new limits' | 'a new version') => boolean;
}

export class Upkeep implements LocalUpkeep {
  readonly #parts: UpkeepParts;
  readonly #own: OwnLimits;
  readonly #remote: RemoteUpkeep | undefined;
  readonly #upgrades: Upgrades | undefined;

  constructor(parts: UpkeepParts) {
    const { cluster, limits, storage } = parts;
    const cleanData = (request: CleanRequest) => storage.cleanData(request);
    const restart = (): boolean => parts.restart('a new version');
    this.#parts = parts;
    this.#own = new OwnLimits(limits, () => parts.restart('new limits'));
    this.#remote = cluster && new RemoteUpkeep({ cluster, own: this.#own, cleanData });
    this.#upgrades = cluster && new Upgrades({ ...parts, cluster, restart });
  }

  close(): void {
    this.#upgrades?.close();
    this.#parts.storage.close();
  }

  limits(): LimitsView {
    const { settings, limits } = this.#parts;
    return { machine: settings.name, ...this.#own.describe('owner'), gpu: limits.gpu.decision };
  }

  async changeLimits({ machine, ...change }: LimitsRequest): Promise<LimitsView> {
    const ask = this.#findOther(machine);
    if (ask !== undefined) {
      checkClusterChange(change);
      const { limits = {}, ...answer } = await ask({ kind: 'limits', change });
      return { ...answer, limits };
    }
    this.#parts.cluster?.checkLimits(change);
    const { restarts } = await this.#own.change(change);
    return { ...this.limits(), restarts };
  }

  pause(request: PauseRequest): Promise<PauseView> {
    return this.#switch('pause', request);
  }

  resume(request: PauseRequest): Promise<PauseView> {
    return this.#switch('resume', request);
  }

  async clean(request: CleanRequest): Promise<CleanReport> {
    const { storage } = this.#parts;
    if (!request.cluster) return await storage.clean(request);
    if (this.#remote === undefined) throw new FaultError(apiFaults.withoutCluster);
    const machines = await this.#remote.cleanMembers(request);
    return { ...(await storage.clean(request)), machines };
  }

  async upgrade(): Promise<Upgraded> {
    if (this.#upgrades === undefined) throw new FaultError(apiFaults.withoutCluster);
    return await this.#upgrades.upgrade();
  }

  async #switch(kind: 'pause' | 'resume', { machine, seconds }: PauseRequest): Promise<PauseView> {
    const ask = this.#findOther(machine);
    if (ask !== undefined) return await ask({ kind, seconds });
    return { machine: this.#parts.settings.name, ...(await this.#own[kind](undefined, seconds)) };
  }

  /** @returns a function that asks that machine; undefined if it is this one */
  #findOther(which: string | undefined): AskOther | undefined {
    const remote = this.#remote;
    if (which === undefined) return undefined;
    if (remote === undefined) {
      if (which === this.#parts.settings.name) return undefined;
      throw new FaultError(apiFaults.withoutCluster);
    }
    const machine = remote.find(which);
    if (machine.isSelf) return undefined;
    return async (request) => {
      const answer = await remote.ask(machine, request);
      return { machine: machine.name, isRemote: true, ...answer };
    };
  }
}

type AskOther = (request: UpkeepRequest) => Promise<PauseView & UpkeepAnswer>;

/** @throws FaultError for an invalid value, or an option that only a machine's owner sets */
function checkClusterChange(change: LimitOptions): void {
  parseLimits(changeLimits({}, change));
  const reserved = LIMIT_NAMES.find(
    (name) => name in change && !CLUSTER_NAMES.some((allowed) => allowed === name),
  );
  if (reserved === undefined) return;
  throw new FaultError(optionFaults.badArgument, {
    why: `only a machine's owner can set ${flagOf(reserved)}`,
    hint: 'run the command on that machine itself',
  });
}
