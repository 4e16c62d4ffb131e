/** Records the choices that a resumed run has to repeat, because its stored results depend on them. */

import type { BegunWindows, HomePlan } from '../../../core/run/conditions.ts';
import type { Strategy } from '../../../core/run/strategy.ts';
import type { RemoteFiles } from '../../../ports/index.ts';
import { CheckedFiles } from '../../windows/checked-files.ts';
import type { RunPorts, StrategyInputs } from '../run-ports.ts';

// Only a stream has the first.
const PREFETCHES = 'prefetches';
const WINDOW_LAYERS = 'window layers';
const SHARES_SWEEPS = 'shares sweeps';
const CLUSTER = 'cluster';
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
    const { remote } = source;
    const stored = await openFolder([spec.request.source, spec.outDir], ports);
    const streamed = remote && (await openFolder(streamKey(remote, spec.outDir), ports));
    return new StrategyRecord(run, stored, streamed);
  }

  get beganOnCluster(): boolean {
    return this.#stored.has(CLUSTER);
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
      hasSeparatePasses: stored.has(WINDOW_LAYERS) && !stored.has(SHARES_SWEEPS),
    };
  }

  /** Returns the folder for all resume state; `finishRun` deletes it. */
  findFolder({ stream }: Strategy): CheckedFiles {
    return (stream && this.#streamed) ?? this.#stored;
  }

  async writeWindows(strategy: Strategy): Promise<void> {
    const { windowLayers, sharesSweeps, defersScore, stream, homes } = strategy;
    const folder = this.findFolder(strategy);
    if (sharesSweeps && !defersScore && !stream) await folder.writeJson(SHARES_SWEEPS, true);
    if (homes !== undefined) await folder.writeJson(HOMES, homes);
    if (windowLayers !== undefined) await folder.writeJson(WINDOW_LAYERS, windowLayers);
    if (stream !== undefined) await folder.writeJson(PREFETCHES, stream.prefetches);
  }

  /** A resumed run then plans for a cluster, although its workers may not have reconnected yet. */
  async noteCluster(): Promise<void> {
    if (!this.beganOnCluster) await this.#stored.writeJson(CLUSTER, true);
  }

  async forgetCluster(): Promise<void> {
    if (this.beganOnCluster) await this.#stored.drop();
  }
}

/** Each command has a folder of its own. */
function openFolder(fields: readonly string[], ports: RunPorts): Promise<CheckedFiles> {
  return CheckedFiles.open([...fields, ports.command?.planDigest ?? ''], ports);
}

function streamKey({ repository, commit, folder = '' }: RemoteFiles, outDir: string): string[] {
  return [repository, commit + folder, outDir];
}
