/**
 * Streams the source of a simulated run through the real windows, on a disk that holds only the files that were fetched.
 *
 *   model + scenario ──▶ Streaming.open ──▶ StreamedSource; a Violation if a weight is read while its file is not there
 */

import { tensorsOf } from '../../daemon/core/models/families.ts';
import { measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import { weightBytes } from '../../daemon/core/plan/layer-source.ts';
import { joinWindows, type LayerWindow, smallestWindows } from '../../daemon/core/run/windows.ts';
import type { RunWork } from '../../daemon/core/schedule/homes.ts';
import { layerCosts } from '../../daemon/core/schedule/layer-costs.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { StreamedSource } from '../../daemon/roles/windows/streamed-source.ts';
import type { Windows } from '../../daemon/roles/windows/windows.ts';
import type { Life } from './daemons.ts';
import { CHUNK_TOKENS, type WorldModel } from './measured-model.ts';
import type { GeneratedModel } from './model.ts';
import type { StreamScenario } from './scenario.ts';
import { Violation } from './violation.ts';
import type { World } from './world.ts';

const FETCH_MS_MAX = 500;

export class Streaming {
  readonly #world: World;
  readonly #scenario: StreamScenario;
  readonly #files: ReadonlyMap<string, Uint8Array>;
  readonly #windows: readonly LayerWindow[];
  readonly #layers: Pick<RunWork, 'layers' | 'mayCut'>;
  /** What the coordinator's disk holds, over all its lives. */
  readonly #fetched = new Set<string>();
  #hasBadBlocks = false;
  /** Whether tasks are repeated yet. */
  isChecked: boolean;

  constructor(world: World, model: GeneratedModel | WorldModel, scenario: StreamScenario) {
    this.#world = world;
    this.#scenario = scenario;
    this.#files = model.files;
    this.isChecked = !scenario.isCaughtLate;
    const isRun = 'forward' in model;
    this.#windows = isRun ? windowsOf(model, scenario.layers) : smallestWindows(model.tensors);
    this.#layers = isRun ? layersOf(model) : { layers: [], mayCut: () => false };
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

  watch(source: Source): Source {
    const read: Source['read'] = async (file, offset, into, signal) => {
      signal?.throwIfAborted();
      this.seeRead(file, offset);
      await source.read(file, offset, into, signal);
    };
    return { ...source, read };
  }

  open({ process }: Life, drain: AbortSignal): Windows {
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
    return new StreamedSource({
      remote: { fetch, evict },
      files: [...this.#files].map(([file, { length }]) => ({ file, bytes: length })),
      all: this.#windows,
      prefetches: this.#scenario.prefetches,
      layers: this.#layers,
      clock: process.clock,
      report: () => undefined,
      drain,
      start: async () => this.#world.tell(() => `${process.name} begins a download`),
    });
  }
}

function windowsOf({ model, forward, checkpoint }: WorldModel, layers: number): LayerWindow[] {
  const tensors = [...tensorsOf(checkpoint), ...model.tensors];
  return joinWindows(smallestWindows(model.tensors, { forward, tensors }), layers);
}

function layersOf({ model, forward }: WorldModel): Pick<RunWork, 'layers' | 'mayCut'> {
  const pass = measuredModel(forward, CHUNK_TOKENS, { perplexity: true, output: false });
  const tensors = new Map(model.tensors.map((tensor) => [tensor.name, tensor]));
  const bytes = pass.layers.map(({ weights }) => weightBytes(weights, tensors));
  return { layers: layerCosts(pass, bytes), mayCut: (at) => pass.boundaries[at] !== undefined };
}
