/**
 * Stores the sums of every layer and group: on the coordinator's disk, or at the home of layers with Gram matrices.
 *
 *   LayerSums ──▶ a file each ──▶ a few joined into one ──▶ the sums of a layer over all groups
 *
 * A group that may still have a bad chunk stays in a file of its own, so that it can be deleted.
 * After a crash the next start reads the files again.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import { GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import { checkFinishedSums, readGramEntries } from '../../core/importance/finished-sums.ts';
import {
  areDisjoint,
  type GroupSet,
  groupCount,
  groupSet,
  groupsOf,
  unionOf,
} from '../../core/importance/group-set.ts';
import type { LayerSums } from '../../core/importance/partial-sums.ts';
import { checkSums, gramOffset, sumsBytes } from '../../core/importance/statistics.ts';
import type { Statistic } from '../../core/models/forward.ts';
import { SUMS_FILES_MAX } from '../../core/run/disk-use.ts';
import { ALL_LAYERS, type LayerRange } from '../../core/run/windows.ts';
import type { DurableFiles, Kernels } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { Mutex } from '../../util/mutex.ts';
import { addSums } from '../shared/add-sums.ts';
import { checkedBody, statedChecksum } from '../shared/checksummed.ts';
import type { GramAtHome } from '../shared/remote-gram.ts';

/** Gram matrices take seconds to hash and add, which must not block the event loop. */
interface SumsPorts {
  readonly kernels: Pick<Kernels, 'sha256' | 'checksum' | 'addGram'>;
}

interface Stored extends Header {
  /** Name and length of its file. */
  readonly name: string;
  readonly bytes: number;
}

interface Header {
  readonly layer: number;
  readonly groups: readonly number[];
  /** Chunks of those groups that the sums leave out. */
  readonly leftOut: readonly number[];
  /** Set if the layer is complete and this machine keeps its Gram matrices: see finished-sums.ts. */
  readonly home?: PeerId | undefined;
}

type IsValid = (group: number, leftOut: readonly number[]) => boolean;

const LENGTH_BYTES = 4;
// Enough to list a million groups.
const HEADER_BYTES_MAX = 8 * 1024 * 1024;

export class SumsStore {
  readonly #files: DurableFiles;
  readonly #statistics: readonly (readonly Statistic[])[];
  readonly #ports: SumsPorts;
  readonly #stored: Stored[] = [];
  /** One change at a time. */
  readonly #turn = new Mutex();

  private constructor(
    files: DurableFiles,
    statistics: readonly (readonly Statistic[])[],
    ports: SumsPorts,
  ) {
    this.#files = files;
    this.#statistics = statistics;
    this.#ports = ports;
  }

  /** Opens the files of an earlier process; a file that a crash has torn is ignored. */
  static async open(
    files: DurableFiles,
    statistics: readonly (readonly Statistic[])[],
    ports: SumsPorts,
  ): Promise<SumsStore> {
    const store = new SumsStore(files, statistics, ports);
    const found: Stored[] = [];
    for (const name of await files.list()) {
      const stored = await store.#checked(name, await files.read(name));
      if (stored === undefined) await files.remove(name);
      else found.push(stored);
    }
    // A crash between joining and deleting leaves both: the larger set counts.
    found.sort((a, b) => b.groups.length - a.groups.length);
    for (const stored of found) {
      const has = stored.groups.some((group) => store.has(stored.layer, group));
      if (has) await files.remove(stored.name);
      else store.#stored.push(stored);
    }
    return store;
  }

  /** The stored layers and groups, with the chunks that each leaves out. */
  list(): {
    readonly layer: number;
    readonly group: number;
    readonly leftOut: readonly number[];
  }[] {
    return this.#stored.flatMap((stored) =>
      stored.groups.map((group) => {
        return { layer: stored.layer, group, leftOut: leftOutOf(group, stored) };
      }),
    );
  }

  get fileBytesMax(): number {
    return HEADER_BYTES_MAX + Math.max(...this.#statistics.map(sumsBytes));
  }

  get files(): readonly Stored[] {
    return this.#stored;
  }

  /**
   * Stores a file of another machine's store, in place of those with fewer of its groups.
   * @returns false if the file is damaged, or `isValid` refuses one of its groups
   */
  adopt(file: Uint8Array, isValid: IsValid): Promise<boolean> {
    return this.#turn.run(async () => {
      const stored = await this.#checked(statedChecksum(file), file);
      if (stored === undefined || stored.home !== undefined || !hasValidGroups(stored, isValid))
        return false;
      const { layer, groups, name } = stored;
      if (groups.every((group) => this.has(layer, group))) return true;
      // A file has one group, or all groups up to some: so the others lie within this one.
      const replaced = this.#inOrder(layer).filter((each) => groups.includes(each.groups[0] ?? -1));
      await this.#files.write(name, file);
      this.#stored.push(stored);
      for (const each of replaced) await this.#remove(each);
      return true;
    });
  }

  /** Stores a complete layer whose Gram matrices stay at its home, unless `isValid` refuses one of its groups. */
  putFinished(header: Header, bytes: Uint8Array, isValid: IsValid): Promise<void> {
    return this.#turn.run(async () => {
      checkFinishedSums(this.#statistics[header.layer] ?? [], bytes);
      if (!hasValidGroups(header, isValid)) return;
      for (const each of this.#inOrder(header.layer)) await this.#remove(each);
      await this.#write(header, bytes);
    });
  }

  /** The Gram matrices that are at their homes, by layer. */
  async listAtHomes(layers: LayerRange = ALL_LAYERS): Promise<Map<number, GramAtHome>> {
    const found = new Map<number, GramAtHome>();
    for (const stored of this.#within(layers)) {
      const { layer, home } = stored;
      if (home === undefined) continue;
      const entries = readGramEntries(this.#statistics[layer] ?? [], await this.#readBytes(stored));
      found.set(layer, { home, entries });
    }
    return found;
  }

  /** Deletes those layers, so that they are measured again. */
  dropAtHomes(): Promise<void> {
    return this.#turn.run(async () => {
      for (const stored of this.#stored.filter(({ home }) => home)) await this.#remove(stored);
    });
  }

  /** @param leftOut if given, sums of other chunks are ignored: they are about to be deleted */
  has(layer: number, group: number, leftOut?: readonly number[]): boolean {
    const stored = this.#stored.find((each) => each.layer === layer && each.groups.includes(group));
    return stored !== undefined && (!leftOut || isSame(leftOutOf(group, stored), leftOut));
  }

  /** Resolves when the sums are durable. Sums that are stored already stay. */
  put(
    layer: number,
    groups: readonly number[],
    leftOut: readonly number[],
    bytes: Uint8Array,
  ): Promise<void> {
    return this.#turn.run(async () => {
      if (groups.some((group) => this.has(layer, group))) return;
      await this.#write({ layer, groups, leftOut }, bytes);
    });
  }

  /** Deletes the sums of these layers. */
  clear(layers: LayerRange = ALL_LAYERS): Promise<void> {
    return this.#turn.run(async () => {
      for (const stored of this.#within(layers)) await this.#remove(stored);
    });
  }

  /**
   * Deletes the sums of a group in every layer, unless they leave out the given chunks already. If a
   * worker or an earlier process has joined them with other groups, those go too.
   * @returns the deleted files
   */
  drop(group: number, leftOut?: readonly number[]): Promise<readonly Header[]> {
    return this.#turn.run(async () => {
      const dropped = this.#stored
        .filter(({ groups }) => groups.includes(group))
        .filter((stored) => !leftOut || !isSame(leftOutOf(group, stored), leftOut));
      for (const stored of dropped) await this.#remove(stored);
      return dropped;
    });
  }

  /** Joins the files of a layer whose groups are complete, so that none will be deleted. */
  join(layer: number, complete: (group: number) => boolean): Promise<void> {
    return this.#turn.run(async () => {
      const statistics = this.#statistics[layer] ?? [];
      const all = this.#inOrder(layer).filter(({ groups }) => groups.every(complete));
      // Gram matrices are large, and groups must be added in order, starting from the first.
      const hasGram = statistics.some(({ moments }) => moments !== undefined);
      const groupsSoFar = all.flatMap(({ groups }) => groups);
      const joinable = all.filter(({ groups: [first = 0] }) => {
        return !hasGram || groupsSoFar[first] === first;
      });
      if (joinable.length < (hasGram ? 2 : SUMS_FILES_MAX)) return;
      if (statistics.some(({ isList }) => isList)) return;
      const { bytes, groups } = await this.#sum(layer, joinable);
      const leftOut = joinable.flatMap((stored) => stored.leftOut).sort((a, b) => a - b);
      await this.#write({ layer, groups: [...groupsOf(groups)], leftOut }, bytes);
      for (const stored of joinable) await this.#remove(stored);
    });
  }

  /** The sums of a layer over these groups, which are all stored; without Gram matrices that are at its home. */
  sums(layer: number, wanted: GroupSet): Promise<Uint8Array> {
    return this.#turn.run(async () => {
      const parts = this.#inOrder(layer);
      const { bytes, groups } = await this.#sum(layer, parts);
      assert(
        groupCount(groups) === groupCount(wanted),
        `layer ${layer} has the sums of all groups`,
      );
      return parts[0]?.home ? bytes.subarray(0, gramOffset(this.#statistics[layer] ?? [])) : bytes;
    });
  }

  /** The list of one group, which is stored. */
  async ofGroup(layer: number, group: number): Promise<Uint8Array> {
    const stored = this.#stored.find((each) => each.layer === layer && each.groups[0] === group);
    assert(stored !== undefined, `layer ${layer} has the list of group ${group}`);
    return await this.#readBytes(stored);
  }

  #within({ from, to }: LayerRange): Stored[] {
    return this.#stored.filter(({ layer }) => from <= layer && layer < to);
  }

  #inOrder(layer: number): Stored[] {
    const ofLayer = this.#stored.filter((stored) => stored.layer === layer);
    return ofLayer.sort(({ groups: [a = 0] }, { groups: [b = 0] }) => a - b);
  }

  async #sum(layer: number, parts: readonly Stored[]): Promise<LayerSums> {
    const statistics = this.#statistics[layer] ?? [];
    let bytes: Uint8Array | undefined;
    let groups: GroupSet = [];
    for (const stored of parts) {
      assert(areDisjoint(groups, groupSet(stored.groups)), 'no group is added twice');
      groups = unionOf(groups, groupSet(stored.groups));
      const added = await this.#readBytes(stored);
      if (bytes === undefined) bytes = added;
      else await addSums(statistics, bytes, added, this.#ports.kernels);
    }
    return { layer, groups, bytes: bytes ?? new Uint8Array(sumsBytes(statistics)) };
  }

  async #write(parts: Header, bytes: Uint8Array): Promise<void> {
    // The padding aligns the sums, so that they can be read without a copy.
    const json = JSON.stringify(parts);
    const header = new TextEncoder().encode(
      json.padEnd(LENGTH_BYTES * Math.ceil(json.length / LENGTH_BYTES)),
    );
    const length = new Uint8Array(LENGTH_BYTES);
    new DataView(length.buffer).setUint32(0, header.length, true);
    const checksum = await this.#ports.kernels.checksum(length, header, bytes);
    const name = statedChecksum(checksum);
    const file = [checksum, length, header, bytes];
    await this.#files.write(name, ...file);
    this.#stored.push({ ...parts, name, bytes: file.reduce((sum, part) => sum + part.length, 0) });
  }

  async #remove(stored: Stored): Promise<void> {
    this.#stored.splice(this.#stored.indexOf(stored), 1);
    await this.#files.remove(stored.name);
  }

  async #readBytes({ name }: Stored): Promise<Uint8Array> {
    const read = await this.#parse(name, await this.#files.read(name));
    if (read === undefined) {
      const why = 'stored results of the measurement are missing or damaged';
      throw new FaultError(systemFaults.gone, { why });
    }
    return read.bytes;
  }

  async #checked(name: string, file: Uint8Array | undefined): Promise<Stored | undefined> {
    const read = await this.#parse(name, file);
    if (file === undefined || read === undefined) return undefined;
    const { layer, groups, leftOut, home } = read.header;
    const statistics = this.#statistics[layer];
    if (statistics === undefined) return undefined;
    try {
      if (home === undefined) checkSums(statistics, read.bytes);
      else checkFinishedSums(statistics, read.bytes);
    } catch {
      return undefined;
    }
    return { name, layer, groups, leftOut, home, bytes: file.length };
  }

  async #parse(
    name: string,
    file: Uint8Array | undefined,
  ): Promise<{ header: Header; bytes: Uint8Array } | undefined> {
    if (file === undefined || statedChecksum(file) !== name) return undefined;
    const body = await checkedBody(file, this.#ports.kernels);
    if (body === undefined || body.length < LENGTH_BYTES) return undefined;
    const length = new DataView(body.buffer, body.byteOffset).getUint32(0, true);
    const end = LENGTH_BYTES + length;
    // The digest matches, so this class has written it.
    const header: Header = JSON.parse(new TextDecoder().decode(body.subarray(LENGTH_BYTES, end)));
    return { header, bytes: body.subarray(end) };
  }
}

function hasValidGroups(header: Header, isValid: IsValid): boolean {
  return header.groups.every((group) => isValid(group, leftOutOf(group, header)));
}

export function leftOutOf(group: number, { leftOut }: Pick<Header, 'leftOut'>): number[] {
  return leftOut.filter((chunk) => Math.floor(chunk / GROUP_CHUNKS) === group);
}

export function isSame(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((value, index) => value === b[index]);
}
