/**
 * Presents the extents of one window as an output of their own, so that a coordinator can make them.
 *
 *   extents of the window ──▶ the same extents, by offset, of the whole output ──▶ its assembler
 *
 * It counts as sealed once they are durable and, on this machine, read back. The whole output is verified and sealed after the last window.
 */

import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import type { OutputExtentIndex } from '../../core/plan/extent-list.ts';
import { assert } from '../../util/assert.ts';
import type { AssemblyEvents, MadeBlocks, OutputAssembler } from '../outputs/output-assembler.ts';

type Extents = readonly OutputExtentIndex[];

export class OutputPart implements OutputAssembler {
  // The machine of an output pulls only from this one: it does not know the workers' ids for the window.
  readonly isLocal = true;
  readonly peer = undefined;
  readonly output: MappedOutput;
  isSealed = false;
  readonly #whole: () => OutputAssembler;
  /** Maps each extent of the part to the same extent of the whole output. */
  readonly #inWhole: readonly { readonly index: OutputExtentIndex; readonly unit: string }[];
  readonly #inPart: ReadonlyMap<OutputExtentIndex, OutputExtentIndex>;
  #events: AssemblyEvents | undefined;

  /** @param assembler that of the whole output, which changes if it moves to another machine */
  constructor(part: MappedOutput, whole: MappedOutput, assembler: () => OutputAssembler) {
    this.output = part;
    this.#whole = assembler;
    const byOffset = new Map([...whole.extents.entries()].map((each) => [each[1].offset, each]));
    this.#inWhole = [...part.extents].map(({ offset, bytes }) => {
      const [index, extent] = byOffset.get(offset) ?? [];
      assert(index !== undefined && extent?.bytes === bytes, 'a window has extents of its output');
      return { index, unit: extent.unit };
    });
    this.#inPart = new Map([...part.extents.keys()].map((own) => [this.#find(own).index, own]));
  }

  get bytesPending(): number {
    return this.#whole().bytesPending;
  }

  /** Whether this extent of the whole output belongs to the window. */
  covers(extent: OutputExtentIndex): boolean {
    return this.#inPart.has(extent);
  }

  hasExtent(extent: OutputExtentIndex): boolean {
    return this.#whole().hasExtent(this.#find(extent).index);
  }

  holds(extent: OutputExtentIndex): boolean {
    return this.#whole().holds(this.#find(extent).index);
  }

  storedExtents(): OutputExtentIndex[] {
    return [...this.output.extents.keys()].filter((extent) => this.hasExtent(extent));
  }

  forget(extents: Extents): void {
    this.#whole().forget(extents.map((extent) => this.#find(extent).index));
  }

  async invalidate(extents: Extents): Promise<void> {
    await this.#whole().invalidate?.(extents.map((extent) => this.#find(extent).index));
  }

  async distrust(): Promise<void> {
    await this.#whole().distrust?.();
  }

  follow(events: AssemblyEvents): void {
    this.#events = events;
  }

  /** Takes the events of the whole output. */
  readonly events: AssemblyEvents = {
    stored: (extents) => this.#events?.stored(this.#own(extents)),
    lost: (extents) => this.#events?.lost(this.#own(extents)),
    moved: () => this.#events?.moved(),
    failed: (error) => this.#events?.failed(error),
  };

  async place(extent: OutputExtentIndex, made: MadeBlocks, signal: AbortSignal): Promise<boolean> {
    if (made.content === undefined) return false;
    const { index, unit } = this.#find(extent);
    return await this.#whole().place(index, { ...made, unit }, signal);
  }

  async commit(): Promise<OutputExtentIndex[]> {
    return this.#own(await this.#whole().commit());
  }

  /** A bad write is cheap to repair now, and takes another download once the window's source is deleted. */
  async verify(_onBytes: unknown, signal: AbortSignal): Promise<OutputExtentIndex[]> {
    const lost = await this.#whole().verifyExtents?.([...this.#inPart.keys()], signal);
    return this.#own(lost ?? []);
  }

  async seal(): Promise<string> {
    this.isSealed = true;
    return '';
  }

  drain(): void {
    this.#whole().drain?.();
  }

  #find(extent: OutputExtentIndex) {
    const found = this.#inWhole[extent];
    assert(found !== undefined, `the window has an extent ${extent}`);
    return found;
  }

  #own(extents: Extents): OutputExtentIndex[] {
    return extents.flatMap((extent) => this.#inPart.get(extent) ?? []);
  }
}
