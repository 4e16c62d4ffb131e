/**
 * Lists the tensors of a state dict that torch.save wrote.
 *
 *   data.pkl ──▶ parseStateDict ──▶ views of storages ──▶ headerOf ──▶ a safetensors header
 *
 * Each storage is an entry `data/KEY` of the archive, with the elements as they are in memory. A tensor is a
 * view of one, and can be read in place if it is contiguous.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { SourceRange } from '../checkpoint.ts';
import { checkpointFaults as faults } from '../faults.ts';
import {
  DIMENSIONS_MAX,
  isPlainName,
  TENSOR_NAME_BYTES_MAX,
  TENSORS_PER_FILE_MAX,
} from '../safetensors.ts';
import { asRecord, type Pickled, parsePickle } from './pickle.ts';
import { damaged } from './zip.ts';

// A tensor takes about 200 bytes.
export const PICKLE_BYTES_MAX = 16_000_000;

const TENSOR = 'torch._utils._rebuild_tensor_v2';
/** For dtypes without a storage class, which are an argument instead. */
const TYPED_TENSOR = 'torch._utils._rebuild_tensor_v3';
const PARAMETER = 'torch._utils._rebuild_parameter';

/** The safetensors dtype and the bytes of an element. */
const dtypes: ReadonlyMap<string, readonly [string, number]> = new Map([
  ['torch.BFloat16Storage', ['BF16', 2]],
  ['torch.HalfStorage', ['F16', 2]],
  ['torch.FloatStorage', ['F32', 4]],
  ['torch.DoubleStorage', ['F64', 8]],
  ['torch.LongStorage', ['I64', 8]],
  ['torch.IntStorage', ['I32', 4]],
  ['torch.ShortStorage', ['I16', 2]],
  ['torch.CharStorage', ['I8', 1]],
  ['torch.ByteStorage', ['U8', 1]],
  ['torch.BoolStorage', ['BOOL', 1]],
  ['torch.float8_e4m3fn', ['F8_E4M3', 1]],
  ['torch.float8_e5m2', ['F8_E5M2', 1]],
]);
const known: ReadonlySet<string> = new Set([
  ...['collections.OrderedDict', 'torch.storage.UntypedStorage', TENSOR, TYPED_TENSOR, PARAMETER],
  ...dtypes.keys(),
]);

interface View {
  readonly name: string;
  readonly dtype: string;
  readonly shape: readonly number[];
  /** The entry of the archive. */
  readonly storage: string;
  /** In bytes, from the start of the storage. */
  readonly offset: number;
  readonly bytes: number;
}

/** @throws FaultError QD-2222 if the pickle is anything but a dictionary of contiguous tensors, QD-2233 */
export function parseStateDict(file: string, pickle: Uint8Array): View[] {
  const refuse = (why: string, tensor?: string): never => {
    throw new FaultError(faults.pickleOnly, { file, tensor, why });
  };
  const isKnown = (global: string): boolean => known.has(global);
  const root = parsePickle(pickle, { isKnown, refuse, damaged: (why) => damaged(file, why) });
  const { dictionary } = asRecord(root, 'dictionary') ?? refuse('it is not a state dict');
  if (dictionary.length / 2 > TENSORS_PER_FILE_MAX)
    refuse(`it has more than ${TENSORS_PER_FILE_MAX} tensors`);
  const names = new Set<string>();
  return Array.from({ length: dictionary.length / 2 }, (_, at) => {
    const name = dictionary[2 * at];
    if (typeof name !== 'string' || !isPlainName(name, TENSOR_NAME_BYTES_MAX) || names.has(name)) {
      throw new FaultError(faults.tensorNameWrong, { file });
    }
    names.add(name);
    return viewOf(name, dictionary[2 * at + 1], (why) => refuse(why, name));
  });
}

const tuple = (value: Pickled | undefined): readonly Pickled[] =>
  Array.isArray(value) ? value : [];
const isCount = (value: Pickled | undefined): value is number =>
  typeof value === 'number' && value >= 0;
const isSizes = (value: Pickled | undefined): value is readonly number[] =>
  Array.isArray(value) && value.length <= DIMENSIONS_MAX && value.every(isCount);

function viewOf(name: string, value: Pickled | undefined, refuse: (why: string) => never): View {
  const outer = asRecord(value, 'call');
  const tensor = outer?.call === PARAMETER ? asRecord(tuple(outer.args)[0], 'call') : outer;
  const isTyped = tensor?.call === TYPED_TENSOR;
  const args = tuple(tensor?.args);
  const [storage, first, shape, strides] = args;
  const [, storageClass, key] = tuple(asRecord(storage, 'persistent')?.persistent);
  const type = dtypes.get(asRecord(isTyped ? args[6] : storageClass, 'global')?.global ?? '');
  // A further argument would say that the elements are negated or conjugated.
  const isPlain = isTyped ? args.length === 7 : tensor?.call === TENSOR && args.length === 6;
  const hasSizes = isCount(first) && isSizes(shape) && isSizes(strides);
  if (!isPlain || !hasSizes || type === undefined || typeof key !== 'string') {
    return refuse('it is not a plain tensor');
  }
  let elements = 1;
  for (const [axis, size] of [...shape.entries()].reverse()) {
    const isInOrder = size === 1 || strides[axis] === elements || shape.includes(0);
    if (!isInOrder) refuse('its elements are not contiguous');
    elements *= size;
  }
  const [dtype, width] = type;
  return {
    name,
    dtype,
    shape,
    storage: `data/${key}`,
    offset: first * width,
    bytes: elements * width,
  };
}

/** The views in the notation of a safetensors header, with offsets from the start of the file. */
export function headerOf(
  file: string,
  views: readonly View[],
  storages: ReadonlyMap<string, SourceRange>,
): Uint8Array {
  const entries = views.map(({ name, dtype, shape, storage, offset, bytes }) => {
    const range = storages.get(storage);
    if (range === undefined || offset + bytes > range.bytes) {
      return damaged(file, `its archive lacks elements of ${name}`);
    }
    const begin = range.offset + offset;
    return [name, { dtype, shape, data_offsets: [begin, begin + bytes] }];
  });
  return new TextEncoder().encode(JSON.stringify(Object.fromEntries(entries)));
}
