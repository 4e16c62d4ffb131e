/**
 * Account: what a run must come to, reckoned without the plan, the schedule or the assembler.
 *
 *   made-up model + layouts ──▶ every byte of every output ──▶ compared whenever a name is given
 */

import { blockTypes, rowBytes } from '../../daemon/core/gguf/block-types.ts';
import type { ModelTensor } from '../../daemon/core/models/family.ts';
import { tensorRows } from '../../daemon/core/models/row-groups.ts';
import type { OutputRequest } from '../../daemon/core/plan/plan.ts';
import type { BlobName } from '../../proto/peer/peer-messages.ts';
import { type DiskWitness, isSideFile } from './fakes/disk.ts';
import { fakeBlocks } from './fakes/kernels.ts';
import type { GeneratedModel } from './model.ts';
import { sha256Hex } from './sha256.ts';
import { Violation } from './violation.ts';

export class Account {
  /** By file: its bytes from the first to the last. */
  readonly expected: ReadonlyMap<string, Uint8Array>;
  /** Of an older program, which machines may have when they begin. */
  readonly #older: ReadonlyMap<string, Uint8Array>;
  /** Files of that which have their names on the coordinator's disk. */
  readonly #olderNamed = new Map<string, { disk: string }>();
  /** By disk: files that have their names there now. */
  readonly named: Map<string, Set<string>> = new Map();
  /** Bytes that left a machine for another, by kind of blob. */
  readonly sentBytes: Map<BlobName['kind'], number> = new Map();
  /** The same for sums, by the id of their pass. */
  readonly sentSums: Map<string, number> = new Map();
  /** The digests of the files of which pieces were sent. */
  readonly sentFiles: Set<string> = new Set();
  readonly #sent = new Map<string, number>();

  constructor(model: Omit<GeneratedModel, 'plan'>, olderSalt?: number) {
    const filesOf = (salt: number): Map<string, Uint8Array> =>
      new Map(model.outputs.map((output) => [output.file, expectedBytes(output, model, salt)]));
    this.expected = model.expected ?? filesOf(0);
    this.#older = olderSalt === undefined ? new Map() : filesOf(olderSalt);
  }

  /** What is to be told of one machine's disk. */
  witnessOf(disk: string): Pick<DiskWitness, 'named' | 'cut' | 'removed'> {
    return {
      named: (...reported) => this.#seeNamed(disk, ...reported),
      // The power failed: what still has its name is told next.
      cut: () => {
        this.named.delete(disk);
        for (const [file, on] of this.#olderNamed)
          if (on.disk === disk) this.#olderNamed.delete(file);
      },
      removed: (file) => this.named.get(disk)?.delete(file),
    };
  }

  /** @throws Violation unless the bytes are those the file must have and it gets its name once */
  #seeNamed(
    disk: string,
    file: string,
    bytes: Uint8Array,
    how: 'sealed' | 'written' | 'cut',
  ): void {
    if (isSideFile(file) || this.expected.size === 0) return;
    const expected = this.expected.get(file);
    if (expected === undefined) throw new Violation(`${file} is no output`);
    const older = this.#older.get(file);
    if (older !== undefined && firstDifference(older, bytes) === undefined) {
      this.#olderNamed.set(file, { disk });
      return;
    }
    this.#olderNamed.delete(file);
    const at = firstDifference(expected, bytes);
    if (at !== undefined) {
      throw new Violation(`${file} (${how}) is wrong from byte ${at} of ${expected.length}`);
    }
    const named = this.named.get(disk) ?? new Set();
    if (how === 'sealed' && named.has(file)) throw new Violation(`${file} is sealed twice`);
    this.named.set(disk, named.add(file));
  }

  /**
   * What the user is told of a finished file.
   * @param isOlder by the older program
   */
  seeDigest(output: string, digest: string, isOlder = false): void {
    if (isSideFile(output) || this.expected.size === 0) return;
    const files = isOlder ? this.#older : this.expected;
    const expected = files.get(output);
    if (expected === undefined) throw new Violation(`${output} is no output`);
    if (sha256Hex(expected) !== digest)
      throw new Violation(`output ${output} is said to be ${digest}`);
  }

  readonly seeSent = (blob: BlobName, bytes: number): void => {
    this.sentBytes.set(blob.kind, (this.sentBytes.get(blob.kind) ?? 0) + bytes);
    if (blob.kind === 'sums')
      this.sentSums.set(blob.run, (this.sentSums.get(blob.run) ?? 0) + bytes);
    if (blob.kind !== 'source') return;
    this.sentFiles.add(blob.fileDigest);
    const key = `${blob.fileDigest} ${blob.offset} ${blob.bytes}`;
    this.#sent.set(key, (this.#sent.get(key) ?? 0) + bytes);
  };

  /** Pieces of the source of which more was sent than there is. */
  sentAgain(): string[] {
    return [...this.#sent].flatMap(([key, bytes]) =>
      bytes > Number(key.split(' ')[2]) ? [key] : [],
    );
  }

  /** Whether every output lies on one of these disks, and all are of one program. */
  isComplete(disks: readonly string[]): boolean {
    if (this.#olderNamed.size > 0) return this.#olderNamed.size === this.expected.size;
    const named = new Set(disks.flatMap((disk) => [...(this.named.get(disk) ?? [])]));
    return named.size === this.expected.size;
  }
}

function firstDifference(a: Uint8Array, b: Uint8Array): number | undefined {
  if (Buffer.compare(a, b) === 0) return undefined;
  const at = a.findIndex((byte, index) => byte !== b[index]);
  return at < 0 ? a.length : at;
}

function expectedBytes(
  { layout, types }: OutputRequest,
  model: Pick<GeneratedModel, 'tensors' | 'files' | 'importance'>,
  salt: number,
): Uint8Array {
  const bytes = new Uint8Array(layout.fileBytes);
  bytes.set(layout.header);
  for (const { name, offset } of layout.tensors) {
    const tensor = model.tensors.find((candidate) => candidate.name === name);
    const type = types.get(name);
    if (tensor === undefined || type === undefined) throw new Violation(`${name} is no tensor`);
    bytes.set(expectedTensor(tensor, type, model, salt), offset);
  }
  return bytes;
}

function expectedTensor(
  tensor: ModelTensor,
  type: keyof typeof blockTypes,
  { files, importance }: Pick<GeneratedModel, 'files' | 'importance'>,
  salt: number,
): Uint8Array {
  const { source, shape, name } = tensor;
  const element = source.kind === 'generated' ? 'F32' : source.dtype;
  const whole =
    source.kind === 'generated'
      ? new Uint8Array(source.values.buffer)
      : Buffer.concat(
          source.parts.map(({ file, offset, bytes }) =>
            (files.get(file) ?? new Uint8Array(0)).subarray(offset, offset + bytes),
          ),
        );
  if (element === type && blockTypes[type].quantized) return whole;
  const { columns, rowsPerSlice, slices } = tensorRows(shape);
  const sliceBytes = rowsPerSlice * rowBytes(element, columns);
  const weights = importance.get(name)?.weights;
  return Buffer.concat(
    Array.from({ length: slices }, (_, slice) =>
      fakeBlocks(
        whole.subarray(slice * sliceBytes, (slice + 1) * sliceBytes),
        element,
        columns,
        type,
        weights?.subarray(slice * columns, (slice + 1) * columns),
        salt,
      ),
    ),
  );
}
