/** Changes the limits and the pauses of this machine, for its owner or for a coordinator. */

import type { StoredPause } from '../../proto/formats/limits-file.ts';
import type { LimitsView, PauseView } from '../../proto/reports/upkeep.ts';
import {
  type ClusterOptions,
  type LimitOptions,
  RESOURCE_NAMES,
} from '../../proto/requests/limit-options.ts';
import type { MachineLimits } from '../limits/machine-limits.ts';
import { whyLooser } from '../limits/tighten.ts';

type PauseState = Omit<PauseView, 'machine' | 'isRemote'>;
type LimitsState = PauseState & Pick<LimitsView, 'limits' | 'cluster' | 'restarts'>;
type Asker = 'owner' | 'cluster';

export class OwnLimits {
  readonly #limits: MachineLimits;
  readonly #restart: () => boolean;

  /** @param restart replaces this daemon soon, and returns false if nothing would start the next one */
  constructor(limits: MachineLimits, restart: () => boolean) {
    this.#limits = limits;
    this.#restart = restart;
  }

  describe(asker: Asker): LimitsState {
    const { options, cluster } = this.#limits.store.stored;
    return { ...this.#describePause(asker), limits: options, cluster };
  }

  change(change: LimitOptions): Promise<LimitsState> {
    return this.#apply('owner', () => this.#limits.store.overrule(change));
  }

  /** @param by the coordinator's name */
  async tighten(change: ClusterOptions, by: string): Promise<LimitsState> {
    const { store } = this.#limits;
    if (Object.keys(change).length === 0) return this.describe('cluster');
    const why = whyLooser(change, store.stored.options);
    if (why !== undefined) throw new Error(why);
    return await this.#apply('cluster', () => store.changeForCluster(change, by));
  }

  async pause(by: StoredPause['by'], seconds: number | undefined): Promise<PauseState> {
    await this.#limits.pauses.pause(by, seconds);
    return this.#describePause(by ? 'cluster' : 'owner');
  }

  async resume(by: StoredPause['by'], seconds: number | undefined): Promise<PauseState> {
    await this.#limits.pauses.resume(by?.peer, seconds);
    return this.#describePause(by ? 'cluster' : 'owner');
  }

  async #apply(asker: Asker, change: () => Promise<void>): Promise<LimitsState> {
    const { store, pauses, gpu } = this.#limits;
    const before = store.stored;
    await change();
    gpu.chooseIfChanged();
    await pauses.look();
    const { options, cluster } = store.stored;
    const isResized = RESOURCE_NAMES.some(
      (name) =>
        before.options[name] !== options[name] ||
        before.cluster?.options[name] !== cluster?.options[name],
    );
    return { ...this.describe(asker), restarts: isResized && this.#restart() };
  }

  #describePause(asker: Asker): PauseState {
    const { pauses } = this.#limits;
    const { closedHours, overtimeEnd } = pauses;
    const mayLift = closedHours !== undefined && (asker === 'owner' || closedHours === 'cluster');
    return { pause: pauses.why('others'), mayWorkOvertime: mayLift || undefined, overtimeEnd };
  }
}
