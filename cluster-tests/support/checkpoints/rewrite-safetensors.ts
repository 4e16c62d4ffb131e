/**
 * Rewrite safetensors: the same file with other tensors.
 *
 *   bytes of a *.safetensors ──▶ rewriteSafetensors(bytes, change) ──▶ bytes of a *.safetensors
 *   the same in two steps: readSafetensors, writeSafetensors
 *
 * It believes what it reads: for files of the tests only.
 */

export interface StoredTensor {
  readonly name: string;
  readonly dtype: string;
  readonly shape: readonly number[];
  readonly bytes: Buffer;
}

interface Entry {
  readonly dtype: string;
  readonly shape: readonly number[];
  readonly data_offsets: readonly [number, number];
}

export function rewriteSafetensors(
  bytes: Buffer,
  change: (tensors: readonly StoredTensor[]) => readonly StoredTensor[],
): Buffer {
  const { tensors, metadata } = readSafetensors(bytes);
  return writeSafetensors(change(tensors), metadata);
}

export function readSafetensors(bytes: Buffer): {
  readonly tensors: readonly StoredTensor[];
  readonly metadata: object | undefined;
} {
  const start = 8 + Number(bytes.readBigUInt64LE(0));
  const { __metadata__: metadata, ...entries } = JSON.parse(bytes.toString('utf8', 8, start)) as {
    readonly __metadata__?: object;
  } & Readonly<Record<string, Entry>>;
  const tensors = Object.entries<Entry>(entries).map(([name, { dtype, shape, data_offsets }]) => {
    const [from, to] = data_offsets;
    return { name, dtype, shape, bytes: bytes.subarray(start + from, start + to) };
  });
  return { tensors, metadata };
}

type Written = Omit<StoredTensor, 'bytes'> & { readonly bytes: Uint8Array };

export function writeSafetensors(tensors: readonly Written[], metadata?: object): Buffer {
  const sized = tensors.map((tensor) => ({ ...tensor, bytes: tensor.bytes.length }));
  return Buffer.concat([encodeHeader(sized, metadata), ...tensors.map(({ bytes }) => bytes)]);
}

type Sized = Omit<StoredTensor, 'bytes'> & { readonly bytes: number };

/** All that precedes the first tensor. */
export function encodeHeader(tensors: readonly Sized[], metadata?: object): Buffer {
  let end = 0;
  const listed = tensors.map(({ name, dtype, shape, bytes }) => {
    end += bytes;
    return [name, { dtype, shape, data_offsets: [end - bytes, end] }];
  });
  const text = JSON.stringify({ __metadata__: metadata, ...Object.fromEntries(listed) });
  const header = Buffer.from(text.padEnd(Math.ceil(text.length / 8) * 8));
  const length = Buffer.alloc(8);
  length.writeBigUInt64LE(BigInt(header.length));
  return Buffer.concat([length, header]);
}
