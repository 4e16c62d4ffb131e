/**
 * Digests the arithmetic of a measurement: all that determines its sums besides the checkpoint and the texts.
 *
 *   operations in their order, RoPE tables, digests of their self-tests ──▶ arithmeticOf ──▶ 32 digits
 *
 * Sums with different digests are never added: it is part of the key that sums are stored under, and of the run
 * id. Read next: used-kernels.ts, roles/sums/sums-folders.ts.
 */

import type { Digests } from '../../../proto/self-tests.ts';
import { canonicalJson } from '../ids/canonical.ts';
import { digestFields, type Sha256 } from '../ids/unit-id.ts';
import type { MeasuredModel } from '../models/forward/measured-model.ts';
import { ropeAnglesOf } from '../models/forward/rope-angles.ts';
import type { Forward, Layer } from '../models/forward.ts';
import { digestOver, digestsOf, usedOperations } from './used-kernels.ts';

// Sixteen bytes, like a run id.
const DIGITS = 32;

/** @param operations the self-tests of this program */
export function arithmeticOf(
  sha256: Sha256,
  forward: Forward,
  model: Pick<MeasuredModel, 'layers' | 'positions'>,
  operations: Digests,
): string {
  const { embedding, tables } = forward;
  const used = digestsOf(operations, usedOperations(forward, model.layers));
  const steps = canonicalJson({
    // This key is hashed into stored sums.
    front: { ...embedding, layer: stepsOf(embedding.layer) },
    layers: model.layers.map(stepsOf),
  });
  const ropeAngles = tables.flatMap((table) => {
    const { cosine, sine } = ropeAnglesOf(table, model.positions);
    return [cosine, sine].map(({ buffer, byteOffset, byteLength }) => {
      return sha256(new Uint8Array(buffer, byteOffset, byteLength));
    });
  });
  const fields = ['arithmetic', digestOver(sha256, used), steps, ...ropeAngles];
  return digestFields(sha256, fields).toHex().slice(0, DIGITS);
}

/** The fields of a layer that decide what it computes, without those for planning. */
function stepsOf({ registers, multiplications, ...steps }: Layer): Omit<Layer, 'registers'> {
  return { ...steps, multiplications: 0 };
}
