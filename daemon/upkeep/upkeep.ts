/** Answers the requests of proto/reports/upkeep.ts, for this machine or for another one. */

import { FaultError } from '../../proto/fault.ts';
import type { CleanReport, CleanRequest } from '../../proto/reports/held-data.ts';
import type {
  LimitsView,
  LocalUpkeep,
  PauseRequest,
  PauseView,
  Upgraded,
} from '../../proto/reports/upkeep.ts';
import { type LimitOptions, RESOURCE_NAMES } from '../../proto/requests/limit-options.ts';
import type { UpkeepRequest } from '../../proto/upkeep-messages.ts';
import { apiFaults } from '../adapters/api/api-faults.ts';
import type { Cluster } from '../cluster/cluster.ts';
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
  readonly #remote: RemoteUpkeep | undefined;
  readonly #upgrades: Upgrades | undefined;

  constructor(parts: UpkeepParts) {
    const { cluster, limits, storage } = parts;
    const cleanData = (request: CleanRequest) => storage.cleanData(request);
    const restart = (): boolean => parts.restart('a new version');
    this.#parts = parts;
    this.#remote = cluster && new RemoteUpkeep({ cluster, pauses: limits.pauses, cleanData });
    this.#upgrades = cluster && new Upgrades({ ...parts, cluster, restart });
  }

  close(): void {
    this.#upgrades?.close();
    this.#parts.storage.close();
  }

  limits(): LimitsView {
    const { store, gpu } = this.#parts.limits;
    return { ...this.#ownPause(), limits: store.stored.options, gpu: gpu.decision };
  }

  async changeLimits(change: LimitOptions): Promise<LimitsView> {
    const { limits, cluster, restart } = this.#parts;
    const { store, pauses } = limits;
    cluster?.checkLimits(change);
    const before = store.stored.options;
    await store.change(change);
    await pauses.look();
    const isResized = RESOURCE_NAMES.some((name) => before[name] !== store.stored.options[name]);
    return { ...this.limits(), restarts: isResized && restart('new limits') };
  }

  async pause({ machine, seconds }: PauseRequest): Promise<PauseView> {
    const other = await this.#askOther(machine, { kind: 'pause', seconds });
    if (other === undefined) await this.#parts.limits.pauses.pause(undefined, seconds);
    return other ?? this.#ownPause();
  }

  async resume({ machine }: Pick<PauseRequest, 'machine'>): Promise<PauseView> {
    const other = await this.#askOther(machine, { kind: 'resume' });
    if (other === undefined) await this.#parts.limits.pauses.resume(undefined);
    return other ?? this.#ownPause();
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

  /** Undefined if the request is for this machine. */
  async #askOther(
    which: string | undefined,
    request: UpkeepRequest,
  ): Promise<PauseView | undefined> {
    if (which === undefined) return undefined;
    if (this.#remote === undefined) {
      if (which === this.#parts.settings.name) return undefined;
      throw new FaultError(apiFaults.withoutCluster);
    }
    const machine = this.#remote.find(which);
    if (machine.isSelf) return undefined;
    const { pause } = await this.#remote.ask(machine, request);
    return { machine: machine.name, pause };
  }

  #ownPause(): PauseView {
    return { machine: this.#parts.settings.name, pause: this.#parts.limits.pauses.why('others') };
  }
}
