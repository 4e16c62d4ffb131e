/** Records the choices that a resumed run has to repeat, because its stored results depend on them. */

import type { BegunWindows, HomePlan } from '../../../core/run/conditions.ts';
import type { Strategy } from '../../../core/run/strategy.ts';
import type { RemoteFiles, Source } from '../../../ports/index.ts';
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
    const { remote } = source;
    const stored = await openFolder([spec.request.source, spec.outDir], ports);
    const streamed = remote && (await openFolder(streamKey(remote, spec.outDir), ports));
    return new StrategyRecord(run, stored, streamed);
  }

  /** Up to 0.7.0, every daemon with a network planned for a cluster. */
  get beganOnCluster(): boolean {
    return this.#stored.has(clusterKey(this.#run.ports)) || this.#isOfEarlierVersion;
  }

  get #isOfEarlierVersion(): boolean {
    const { spec, ports } = this.#run;
    // The correction came with 0.8.0.
    return ports.command?.isRecorded === true && !spec.source.corrections.has('pruned-pattern');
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

  /** Returns the folder for all resume state; `finishRun` deletes it. */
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
    const key = clusterKey(this.#run.ports);
    if (!this.#stored.has(key)) await this.#stored.writeJson(key, true);
  }

  async forgetCluster(): Promise<void> {
    const key = clusterKey(this.#run.ports);
    if (!this.#stored.has(key)) return;
    // In the folder of an earlier version, another command may have its windows.
    if (this.#stored.has(WINDOW_LAYERS)) await this.#stored.remove(key);
    else await this.#stored.drop();
  }
}

function clusterKey({ command }: RunPorts): string {
  return `cluster ${command?.digest}`;
}

/** Each command has a folder of its own. Up to 0.8.0, all commands with the same source and `--out` shared one. */
async function openFolder(fields: readonly string[], ports: RunPorts): Promise<CheckedFiles> {
  const shared = await CheckedFiles.open(fields, ports);
  const isInUse = [PREFETCHES, WINDOW_LAYERS, clusterKey(ports)].some((key) => shared.has(key));
  if (isInUse || ports.command === undefined) return shared;
  return await CheckedFiles.open([...fields, ports.command.planDigest], ports);
}

/** Whether a version up to 0.8.0 has begun a stream into this folder. */
export async function hasBegunStream(
  { remote }: Source,
  outDir: string,
  ports: RunPorts,
): Promise<boolean> {
  if (remote === undefined) return false;
  const shared = await CheckedFiles.open(streamKey(remote, outDir), ports);
  return shared.has(PREFETCHES);
}

function streamKey({ repository, commit, folder = '' }: RemoteFiles, outDir: string): string[] {
  return [repository, commit + folder, outDir];
}
