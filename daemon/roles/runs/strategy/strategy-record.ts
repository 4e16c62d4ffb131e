/** Records the choices that a resumed run has to repeat, because its stored results depend on them. */

import { compatVersionOf } from '../../../../proto/corrections.ts';
import type { BegunWindows, HomePlan } from '../../../core/run/conditions.ts';
import type { Strategy } from '../../../core/run/strategy.ts';
import type { Source } from '../../../ports/index.ts';
import { CheckedFiles } from '../../windows/checked-files.ts';
import type { RunPorts, StrategyInputs } from '../run-ports.ts';

// Only a stream has the first. Version 0.4.0 wrote no other, and took one layer at a time.
const PREFETCHES = 'prefetches';
const WINDOW_LAYERS = 'window layers';
const SHARES_SWEEPS = 'shares sweeps';
const HOMES = 'homes';

export class StrategyRecord {
  readonly #run: StrategyInputs;
  /** The folders of a run whose source stays, and of one that streams it. */
  readonly #stored: CheckedFiles;
  readonly #streamed: CheckedFiles | undefined;

  private constructor(
    run: StrategyInputs,
    stored: CheckedFiles,
    streamed: CheckedFiles | undefined,
  ) {
    this.#run = run;
    this.#stored = stored;
    this.#streamed = streamed;
  }

  static async open(run: StrategyInputs): Promise<StrategyRecord> {
    const { spec, source, ports } = run;
    const stored = await CheckedFiles.open([spec.request.source, spec.outDir], ports);
    return new StrategyRecord(run, stored, await openStreamFolder(source, spec.outDir, ports));
  }

  /** Up to 0.7.0, every daemon with a network planned for a cluster. */
  get beganOnCluster(): boolean {
    return this.#stored.has(this.#clusterKey) || this.#isOfEarlierVersion;
  }

  get #isOfEarlierVersion(): boolean {
    const { spec, ports } = this.#run;
    return ports.command?.isRecorded === true && !!compatVersionOf(spec.source.corrections);
  }

  async readWindows(): Promise<BegunWindows> {
    const [stored, streamed] = [this.#stored, this.#streamed];
    const stream = streamed?.has(PREFETCHES) && {
      layers: await streamed.readJson(WINDOW_LAYERS, 1),
      prefetches: await streamed.readJson(PREFETCHES, false),
    };
    const folder = (stream && streamed) || stored;
    return {
      storedLayers: await stored.readJson<number | undefined>(WINDOW_LAYERS, undefined),
      stream: stream || undefined,
      homes:
        this.#run.ports.network() &&
        (await folder.readJson<HomePlan | undefined>(HOMES, undefined)),
      hasSeparatePasses: stored.has(WINDOW_LAYERS)
        ? !stored.has(SHARES_SWEEPS)
        : this.#isOfEarlierVersion,
    };
  }

  /** The folder also takes the rest of the run's state, and is deleted with that. */
  findFolder({ stream }: Strategy): CheckedFiles {
    return (stream && this.#streamed) ?? this.#stored;
  }

  async writeWindows(strategy: Strategy): Promise<void> {
    const { windowLayers, sharesSweeps, stream, homes } = strategy;
    const folder = this.findFolder(strategy);
    if (sharesSweeps && !stream) await folder.writeJson(SHARES_SWEEPS, true);
    if (homes !== undefined) await folder.writeJson(HOMES, homes);
    if (windowLayers !== undefined) await folder.writeJson(WINDOW_LAYERS, windowLayers);
    if (stream !== undefined) await folder.writeJson(PREFETCHES, stream.prefetches);
  }

  /** A resumed run then plans for a cluster, although its workers may not have reconnected yet. */
  async noteCluster(): Promise<void> {
    if (!this.#stored.has(this.#clusterKey)) await this.#stored.writeJson(this.#clusterKey, true);
  }

  async forgetCluster(): Promise<void> {
    if (!this.#stored.has(this.#clusterKey)) return;
    // Another command with the same source and folder may have its windows here.
    if (this.#stored.has(WINDOW_LAYERS)) await this.#stored.remove(this.#clusterKey);
    else await this.#stored.drop();
  }

  get #clusterKey(): string {
    return `cluster ${this.#run.ports.command?.digest}`;
  }
}

export async function hasBegunStream(
  source: Source,
  outDir: string,
  ports: RunPorts,
): Promise<boolean> {
  return (await openStreamFolder(source, outDir, ports))?.has(PREFETCHES) === true;
}

async function openStreamFolder({ remote }: Source, outDir: string, ports: RunPorts) {
  return remote && (await CheckedFiles.open([remote.repository, remote.commit, outDir], ports));
}
