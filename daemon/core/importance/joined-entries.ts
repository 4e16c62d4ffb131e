/**
 * Repeats the entries of an imatrix under the names of the tensors that llama.cpp's converter joins.
 *
 * llama-quantize looks an entry up by its tensor's name alone. The parts of a joined tensor have the same input.
 */

import { fusionsOf } from '../models/fused-tensors.ts';
import type { MatrixEntry } from './importance-matrix.ts';

const JOINED = /\.(?:attn_qkv_gate|ssm_beta_alpha|hc_(?:attn|ffn)_down_inject)\.weight$/;

export const isJoined = (name: string): boolean => JOINED.test(name);

export function withJoinedEntries(entries: readonly MatrixEntry[]): MatrixEntry[] {
  const names = new Set(entries.map(({ name }) => name));
  const joined = entries.flatMap((entry) => {
    const fusion = fusionsOf(entry.name).find(
      ({ fused, parts: [first] }) => first === entry.name && isJoined(fused) && !names.has(fused),
    );
    // Only the linear attention of Qwen3.5 and its successors has its gate joined.
    const isOtherAttention = !names.has(entry.name.replace('attn_qkv', 'ssm_beta'));
    return fusion === undefined || isOtherAttention ? [] : { ...entry, name: fusion.fused };
  });
  return [...entries, ...joined];
}
