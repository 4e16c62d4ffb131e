/**
 * Stores what a calibration keeps of each window that has run.
 *
 *   sums of a layer ──▶ its sums without Gram matrices, which stay; its Gram matrices, until they are used
 */

import type { LockedGram } from '../../../proto/formats/lockfile.ts';
import { gramOffset } from '../../core/importance/statistics.ts';
import { isLastVisit, visitsOf } from '../../core/models/forward/visits.ts';
import type { LayerRange } from '../../core/run/windows.ts';
import { mapConcurrently } from '../../util/concurrently.ts';
import { HeldBuffers } from '../../util/held-buffers.ts';
import type { OpenedMeasurement } from '../pass/measure.ts';
import { addSums } from '../shared/add-sums.ts';
import { GramWriter } from '../sums/gram-store.ts';
import { type CheckedFiles, REMOVALS_AT_A_TIME } from './checked-files.ts';

export class WindowSums {
  readonly #opened: OpenedMeasurement;
  /** The sums of each layer, and the digests of its Gram matrices; of a looped layer, the total of its visits so far. */
  readonly #files: CheckedFiles;
  readonly #gramFolder: string;
  /** Set if Gram matrices stay in memory until a checkpoint. */
  readonly heldGram: HeldBuffers | undefined;

  constructor(opened: OpenedMeasurement, files: CheckedFiles, gramFolder: string, isHeld: boolean) {
    this.heldGram = isHeld ? new HeldBuffers() : undefined;
    this.#opened = opened;
    this.#files = files;
    this.#gramFolder = gramFolder;
  }

  listLayers({ from, to }: LayerRange): number[] {
    return [...this.#opened.prepared.model.layers.keys()].slice(from, to);
  }

  has(layer: number): boolean {
    return this.#files.has(`gram/${layer}`);
  }

  readonly sumsOf = (layer: number): Promise<Uint8Array> => this.#files.read(`sums/${layer}`);

  /** @param atHome the layer's Gram matrices, if its home has finished them */
  async keep(layer: number, bytes: Uint8Array, atHome?: readonly LockedGram[]): Promise<void> {
    const { ports, context } = this.#opened;
    const { model } = this.#opened.prepared;
    const statistics = model.statistics[layer] ?? [];
    const earlier = this.#visitBefore(layer);
    const total = earlier === undefined ? bytes : await this.#files.read(`total/${earlier}`);
    if (earlier !== undefined) await addSums(statistics, total, bytes, ports.kernels);
    const writer = new GramWriter(
      this.#gramFolder,
      { ...ports, heldGram: this.heldGram },
      context.drain,
    );
    if (atHome !== undefined) writer.expect(layer, atHome);
    if (isLastVisit(model.layers, layer)) await writer.add({ statistics, bytes: total }, layer);
    else await this.#files.write(`total/${layer}`, total);
    await this.#files.write(`sums/${layer}`, bytes.subarray(0, gramOffset(statistics)));
    await this.#files.writeJson(`gram/${layer}`, writer.entries);
  }

  /** The visits whose totals these layers add to. */
  listEarlierVisits(layers: LayerRange): number[] {
    return this.listLayers(layers).flatMap((layer) => this.#visitBefore(layer) ?? []);
  }

  /** Call it when these layers will not run again. */
  async dropEarlierTotals(layers: LayerRange): Promise<void> {
    for (const visit of this.listEarlierVisits(layers)) await this.#files.remove(`total/${visit}`);
  }

  async readGramEntries(layers: LayerRange): Promise<LockedGram[]> {
    const entries: LockedGram[] = [];
    for (const layer of this.listLayers(layers))
      entries.push(...(await this.#files.readJson(`gram/${layer}`, [])));
    return entries;
  }

  async hasGram(layers: LayerRange): Promise<boolean> {
    const folder = await this.#opened.ports.measurements.open(this.#gramFolder);
    const stored = new Set([...(await folder.list()), ...(this.heldGram?.names ?? [])]);
    return (await this.#listGramFiles(layers)).every((name) => stored.has(name));
  }

  async dropGramExcept(layers: LayerRange): Promise<void> {
    const folder = await this.#opened.ports.measurements.open(this.#gramFolder);
    const kept = new Set(await this.#listGramFiles(layers));
    this.heldGram?.keepOnly([...kept]);
    const others = (await folder.list()).filter((name) => !kept.has(name));
    await mapConcurrently(others, REMOVALS_AT_A_TIME, (name) => folder.remove(name));
  }

  /** Writes the Gram matrices that are in memory. It must not overlap with `dropGramExcept`. */
  async storeGram(): Promise<void> {
    const folder = await this.#opened.ports.measurements.open(this.#gramFolder);
    const stored = new Set(await folder.list());
    for (const name of this.heldGram?.names ?? []) {
      const squares = this.heldGram?.get(name);
      if (squares !== undefined && !stored.has(name)) await folder.write(name, squares);
    }
  }

  async #listGramFiles(layers: LayerRange): Promise<string[]> {
    const entries = await this.readGramEntries(layers);
    return entries.flatMap(({ digests }) => digests.filter((digest) => digest !== null));
  }

  #visitBefore(layer: number): number | undefined {
    return visitsOf(this.#opened.prepared.model.layers, layer).findLast((visit) => visit < layer);
  }
}
