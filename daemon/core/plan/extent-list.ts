/**
 * Lists of a task's or an output's extents, each with its own index type.
 *
 *   extents ──▶ taskExtents or outputExtents ──▶ keys, entries, map … ──▶ index ──▶ extents[index]
 *
 * One extent has an index in its task and another in each output that wants it. Both are numbers at run time,
 * but the compiler keeps them apart.
 */

declare const indexOf: unique symbol;

/** Index of an extent among the extents of its task. */
export type TaskExtentIndex = number & { readonly [indexOf]: 'task' };
/** Index of an extent among the extents of an output, in file order. */
export type OutputExtentIndex = number & { readonly [indexOf]: 'output' };

/** The methods of an array that take or give an index, for one kind of index. */
interface Indexed<Index extends number, Extent> {
  keys(): ArrayIterator<Index>;
  entries(): ArrayIterator<[Index, Extent]>;
  findIndex(isIt: (extent: Extent, index: Index) => boolean): Index | -1;
  forEach(visit: (extent: Extent, index: Index) => void): void;
  map<Result>(change: (extent: Extent, index: Index) => Result): Result[];
  flatMap<Result>(change: (extent: Extent, index: Index) => Result | readonly Result[]): Result[];
}

/** An array of extents that takes no other index than its own. */
type ExtentList<Index extends number, Extent> = Indexed<Index, Extent> &
  Omit<readonly Extent[], number | keyof Indexed<Index, Extent>> & {
    readonly [index in Index]: Extent;
  };

export type TaskExtents<Extent> = ExtentList<TaskExtentIndex, Extent>;
export type OutputExtents<Extent> = ExtentList<OutputExtentIndex, Extent>;

/** Brands a list as the extents of one task. */
export function taskExtents<Extent>(extents: readonly Extent[]): TaskExtents<Extent> {
  return extents as unknown as TaskExtents<Extent>;
}

/** Brands a list as the extents of one output, in file order. */
export function outputExtents<Extent>(extents: readonly Extent[]): OutputExtents<Extent> {
  return extents as unknown as OutputExtents<Extent>;
}

/** The extent that a file or a message names; undefined if the output has fewer extents. */
export function outputExtentIndex(index: number, count: number): OutputExtentIndex | undefined {
  return index < count ? (index as OutputExtentIndex) : undefined;
}
