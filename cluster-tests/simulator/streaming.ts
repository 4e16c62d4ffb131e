/**
 * Streams the source of a simulated run through the real windows, on a disk that holds only the files that were fetched.
 *
 *   model + scenario ──▶ Streaming.open ──▶ Source; a Violation if a weight is read while its file is not there
 */

import type { LayerWindow } from '../../daemon/core/run/windows.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { within } from '../../daemon/roles/runs/costs.ts';
import type { RunPorts } from '../../daemon/roles/runs/run-ports.ts';
import { CheckedFiles } from '../../daemon/roles/windows/checked-files.ts';
import type { Windows } from '../../daemon/roles/windows/windows.ts';
import { OUT, SOURCE } from './fakes/coordinator-files.ts';
import { downloadedRemote, ORIGIN } from './fakes/hub.ts';
import type { GeneratedModel } from './model.ts';
import type { Scenario, StreamScenario } from './scenario.ts';
import { Violation } from './violation.ts';
import type { Process, World } from './world.ts';

const FETCH_MS_MAX = 500;

export class Streaming {
  readonly #world: World;
  readonly #files: ReadonlyMap<string, Uint8Array>;
  #windows: readonly LayerWindow[] = [];
  /** What the coordinator's disk holds, over all its lives. */
  readonly #fetched = new Set<string>();
  #hasBadBlocks = false;
  /** Whether tasks are repeated yet. */
  isChecked: boolean;

  constructor(world: World, model: Pick<GeneratedModel, 'files'>, scenario: StreamScenario) {
    this.#world = world;
    this.#files = model.files;
    this.isChecked = !scenario.isCaughtLate;
  }

  /** Called when the damaged machine has written blocks. */
  seeBadBlocks(): void {
    this.#hasBadBlocks = true;
  }

  /** Headers can always be read. */
  seeRead(file: string, offset: number): void {
    const isWeight = this.#windows.some(({ files }) => offset >= (files.get(file) ?? Infinity));
    if (isWeight && !this.#fetched.has(file))
      this.#world.fail(new Violation(`${file} is read while it is not on the disk`));
  }

  /** Traces the sweeps through the windows that the run has planned. */
  observe(windows: Windows): Windows {
    this.#windows = windows.all;
    return within(windows, {
      fetch: (wanted) => {
        this.#world.tell(() => 'coordinator begins a download');
        return windows.fetch(wanted);
      },
    });
  }

  open(process: Process, source: Source): Source {
    const read: Source['read'] = async (file, offset, into, signal) => {
      signal?.throwIfAborted();
      this.seeRead(file, offset);
      await source.read(file, offset, into, signal);
    };
    const fetch = async (files: readonly string[], _: unknown, signal: AbortSignal) => {
      for (const file of files.filter((each) => !this.#fetched.has(each))) {
        signal.throwIfAborted();
        const ms = this.#world.rng.skewed(1, FETCH_MS_MAX);
        await process.later(ms, `fetch ${file}`, () => this.#fetched.add(file));
      }
    };
    const evict = (files: ReadonlyMap<string, number>) =>
      process.later(1, 'end of a window', () => {
        for (const file of files.keys()) this.#fetched.delete(file);
        if (this.#hasBadBlocks) this.isChecked = true;
      });
    const missingBytes = async (files: readonly string[]) =>
      files
        .filter((file) => !this.#fetched.has(file))
        .reduce((sum, file) => sum + (this.#files.get(file)?.length ?? 0), 0);
    const remote = { ...downloadedRemote, fetch, evict, missingBytes, read: source.read };
    return { ...source, read, remote };
  }
}

/** Stores the window size as an interrupted run would have, since so small a model always fits in one window. */
export async function presetWindows(
  { stream, storedWindowLayers }: Scenario,
  ports: RunPorts,
): Promise<void> {
  const layers = stream?.layers ?? storedWindowLayers;
  if (layers === undefined) return;
  const folder = stream ? [ORIGIN.repository, ORIGIN.commit, OUT] : [SOURCE, OUT];
  const state = await CheckedFiles.open(folder, ports);
  await state.writeJson('window layers', layers);
  if (stream) await state.writeJson('prefetches', stream.prefetches);
}
