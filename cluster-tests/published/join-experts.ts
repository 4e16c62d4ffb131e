/**
 * Join experts: the same tensors, with gate and up of all experts in one and their down in another.
 *
 *   bytes of a *.safetensors ──▶ joinExperts ──▶ bytes of a *.safetensors
 */

import {
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';

const ofExpert = /^(.*\.mlp\.experts\.)(\d+)\.(gate|up|down)_proj\.weight$/;

export function joinExperts(bytes: Buffer): Buffer {
  return rewriteSafetensors(bytes, (tensors) => {
    // In the order of their experts, the gate before the other half.
    const groups = new Map<string, (StoredTensor & { readonly order: number })[]>();
    for (const tensor of tensors) {
      const [, prefix, expert = 0, kind] = ofExpert.exec(tensor.name) ?? [];
      const joined = `${prefix}${kind === 'down' ? 'down_proj' : 'gate_up_proj'}`;
      const name = kind === undefined ? tensor.name : joined;
      const order = 2 * Number(expert) + (kind === 'up' ? 1 : 0);
      groups.set(name, [...(groups.get(name) ?? []), { ...tensor, name, order }]);
    }
    return [...groups.values()].flatMap((group) => {
      const parts = group.toSorted((one, other) => one.order - other.order);
      const [first] = parts;
      if (first === undefined || parts.length === 1) return parts;
      const experts = parts.length / (first.name.endsWith('gate_up_proj') ? 2 : 1);
      const [rows = 1, ...columns] = first.shape;
      const shape = [experts, (rows * parts.length) / experts, ...columns];
      return [{ ...first, shape, bytes: Buffer.concat(parts.map((part) => part.bytes)) }];
    });
  });
}
