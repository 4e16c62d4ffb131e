/**
 * Headed output: an output whose header is longer or shorter, and whose blocks are always the same.
 *
 *   name, chat template ──▶ outputWith ──▶ Made: the output, each row of which is a run, and its file
 */

import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import { outputId, type UnitId } from '../../daemon/core/ids/unit-id.ts';
import type { MappedOutput } from '../../daemon/core/plan/assembly-map.ts';
import { outputExtents } from '../../daemon/core/plan/extent-list.ts';
import { sha256 } from './sha256.ts';

const ROWS = 3;
export const ROW_BYTES = 64 * 4;
export const names = [
  'token_embd.weight',
  'blk.0.attn_q.weight',
  'blk.0.attn_norm.weight',
  'output.weight',
];

export interface Made {
  readonly output: MappedOutput;
  /** The whole file. */
  readonly expected: Uint8Array;
}

/** @param kind of the blocks: those of one kind are the same */
export function outputWith(file: string, args: string, { kind = 'a', order = names } = {}): Made {
  const { header, fileBytes, tensors } = layoutGguf({
    metadata: [
      { key: 'general.architecture', value: { type: 'string', value: 'gemma4' } },
      { key: 'tokenizer.chat_template', value: { type: 'string', value: args } },
    ],
    tensors: order.map((name) => ({ name, shape: [64, ROWS], type: 'F32' })),
  });
  const expected = new Uint8Array(fileBytes);
  expected.set(header);
  const extents = tensors.flatMap(({ name, offset: start }) =>
    Array.from({ length: ROWS }, (_, row) => {
      const unit = sha256(new TextEncoder().encode(`${kind} ${name} ${row}`)).toHex() as UnitId;
      const offset = start + row * ROW_BYTES;
      expected.fill(Number.parseInt(unit.slice(0, 2), 16), offset, offset + ROW_BYTES);
      return { unit, offset, bytes: ROW_BYTES };
    }),
  );
  const id = outputId(sha256, header, fileBytes, extents);
  return {
    output: { file, layout: { header, fileBytes }, extents: outputExtents(extents), id },
    expected,
  };
}
