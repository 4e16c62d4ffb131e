/**
 * Fake kernels: blocks that depend on every bit of the rows they are made of, after a while.
 *
 *   source rows, type, importance ──▶ fakeBlocks ──▶ as many bytes as the type has a row
 *
 * Row by row, as the real ones: how rows are cut into jobs must not change a byte.
 */

import {
  type BlockTypeName,
  blockTypeById,
  blockTypes,
  rowBytes,
} from '../../../daemon/core/gguf/block-types.ts';
import { usesImportance } from '../../../daemon/core/importance/importance.ts';
import type { Kernels, QuantizeJob } from '../../../daemon/ports/index.ts';
import { assert } from '../../../daemon/util/assert.ts';
import { finishGram, sumsKernels } from '../../reference/finish-gram.ts';
import { sumErrors } from '../../reference/sum-errors.ts';
import { mixInto } from '../rng.ts';
import { sha256 } from '../sha256.ts';
import { REFINED_COST, typeCosts } from '../speeds.ts';
import type { Process } from '../world.ts';

/** Blocks of `type`, of rows of `columns` elements that are stored as `element`. */
export function fakeBlocks(
  source: Uint8Array,
  element: BlockTypeName,
  columns: number,
  type: BlockTypeName,
  importance: Float32Array | undefined,
  salt: number,
): Uint8Array {
  const rowBytesIn = rowBytes(element, columns);
  const rowBytesOut = rowBytes(type, columns);
  const rows = source.length / rowBytesIn;
  const isWeighted = importance !== undefined && usesImportance(type);
  const own = blockTypes[type].id + (isWeighted ? 1000 + mixOf(importance) : 0) + salt;
  const into = new Uint8Array(rows * rowBytesOut);
  for (let row = 0; row < rows; row++) {
    const state = mixOf(source.subarray(row * rowBytesIn, (row + 1) * rowBytesIn)) ^ own;
    mixInto(into.subarray(row * rowBytesOut, (row + 1) * rowBytesOut), state);
  }
  // A search computes with dequantized rows, so this fixes the sign and most of the exponent.
  if (type === 'F32') for (let at = 3; at < into.length; at += 4) into[at] = 0x3f;
  return into;
}

/** FNV-1a, so that each bit decides. */
function mixOf({ buffer, byteOffset, byteLength }: Uint8Array | Float32Array): number {
  const bytes = new Uint8Array(buffer, byteOffset, byteLength);
  let state = 0x811c_9dc5 | 0;
  // This is the simulator's hottest loop, and an iterator would slow it down.
  for (let at = 0; at < bytes.length; at++)
    state = Math.imul(state ^ (bytes[at] ?? 0), 0x0100_0193);
  return state;
}

export interface KernelSpeed {
  /** Of one job. */
  readonly leastMs: number;
  readonly bytesPerMs: number;
  /** Not 0 where the program makes other blocks than the newest. */
  readonly salt?: number;
}

export function fakeKernels(
  process: Process,
  { leastMs, bytesPerMs, salt = 0 }: KernelSpeed,
): Kernels {
  const digestMs = (bytes: Uint8Array): number => bytes.length / (100 * bytesPerMs);
  const costOf = ({ targets }: QuantizeJob): number =>
    process.hardware === undefined
      ? 1
      : targets.reduce(
          (sum, { type, isRefined }) =>
            sum + (isRefined ? REFINED_COST : (typeCosts[blockTypeById(type) ?? 'F32'] ?? 1)),
          0,
        );
  return {
    info: { isa: 'scalar', isas: ['scalar'], threads: 1, quantizers: [] },
    quantize: (job) =>
      process.compute(
        leastMs + (costOf(job) * job.source.length) / bytesPerMs,
        'quantize',
        () => perform(job, salt),
        job.targets.some(({ isRefined }) => isRefined),
      ),
    sha256: (bytes) => process.later(digestMs(bytes), 'sha256', () => sha256(bytes)),
    ...sumsKernels,
    copy: async (into, from) => into.set(from),
    sumErrors: async (jobs) => {
      for (const job of jobs) {
        const type = blockTypeById(job.type) ?? 'F32';
        const rounded = fakeBlocks(job.blocks, type, job.columns, 'F32', undefined, salt);
        sumErrors(job, new Float32Array(rounded.slice().buffer));
      }
    },
    finishGram: async (job) => finishGram(job),
    sha256File: () => Promise.reject(new Error('the simulated disk digests its own files')),
    close: () => undefined,
  };
}

function perform(job: QuantizeJob, salt: number): Awaited<ReturnType<Kernels['quantize']>> {
  const element = Object.keys(blockTypes).find(
    (name): name is BlockTypeName => name === job.element,
  );
  assert(element !== undefined, `${job.element} is a block type`);
  const { columns, rows, source } = job;
  assert(source.length === rows * rowBytes(element, columns), 'the job has its rows');
  const digests = job.targets.map(({ type: id, isRefined, into }) => {
    const type = blockTypeById(id);
    assert(type !== undefined, `${id} is a block type`);
    const gram = isRefined && job.moments ? mixOf(job.moments) : 0;
    const blocks = fakeBlocks(source, element, columns, type, job.importance, salt + gram);
    assert(blocks.length === into.length, 'the target has the length of its blocks');
    into.set(blocks);
    return sha256(into);
  });
  return { ok: true, digests };
}
