/** Experts under the names that training tools give them. */

import { concatenated, type Normalizer, renameAll, renamed, type Tensor } from './rewrite.ts';

const WEIGHT_SUFFIX = /(?<=\.experts\.(?:gate_up|gate|up|down)_proj)\.weight$/;

/** Stacked experts are parameters, whose names some tools end like those of linear layers. */
export const weightSuffix: Normalizer = (tensors) =>
  renameAll(tensors, (name) => name.replace(WEIGHT_SUFFIX, ''));

// The bias of each expert is a piece of one task, and a lease names at most this many (peer.proto).
const LINEARS_MAX = 256;
const FIRST_LINEAR = /^(.*\.experts\.(?:gate_up|down)_proj)s\.0\.(weight|bias)$/;
const STACKED = /^(.*\.experts\.)(gate|down)_proj\.(weight|bias)$/;

/**
 * transformers stacks the experts of gpt-oss, transposes them, and alternates gate and up. Unsloth has a linear
 * layer for each expert; MLX stacks them, but has gate and up apart. Neither transposes.
 */
export const gptOssExperts: Normalizer = (tensors) => {
  const byName = new Map(tensors.map((tensor) => [tensor.name, tensor]));
  const replaced = new Map<Tensor | undefined, Tensor[]>();
  for (const tensor of tensors) {
    const found = ofLinears(tensor.name, byName) ?? ofStacked(tensor.name, byName);
    const whole = found && asTransformers(found);
    if (found === undefined || whole === undefined) continue;
    for (const part of found.parts) replaced.set(part, []);
    replaced.set(tensor, [whole]);
  }
  return tensors.flatMap((tensor) => replaced.get(tensor) ?? tensor);
};

interface Projection {
  /** The name that transformers gives its weights. */
  readonly stem: string;
  readonly isBias: boolean;
  readonly isSplit: boolean;
  readonly parts: readonly (Tensor | undefined)[];
  /** Experts, rows and columns, from the shape of a part. */
  readonly shape: (part: readonly number[]) => readonly number[];
}

function asTransformers({ stem, isBias, isSplit, parts, shape }: Projection): Tensor | undefined {
  const whole = concatenated(parts);
  const [experts = 0, rows = 0, ...columns] = shape(whole?.shape ?? []);
  if (whole === undefined || columns.length !== (isBias ? 0 : 1)) return undefined;
  const stacked = { ...whole, shape: [experts, ...columns, isSplit ? 2 * rows : rows] };
  return renamed(stacked, isBias ? `${stem}_bias` : stem, { isTransposed: !isBias, isSplit });
}

function ofLinears(name: string, byName: ReadonlyMap<string, Tensor>): Projection | undefined {
  const [, stem, end] = FIRST_LINEAR.exec(name) ?? [];
  if (stem === undefined) return undefined;
  const linear = (expert: number) => byName.get(`${stem}s.${expert}.${end}`);
  const parts: (Tensor | undefined)[] = [];
  while (parts.length < LINEARS_MAX && linear(parts.length)) parts.push(linear(parts.length));
  const shape = (part: readonly number[]) => [parts.length, ...part];
  return { stem, isBias: end === 'bias', isSplit: false, parts, shape };
}

function ofStacked(name: string, byName: ReadonlyMap<string, Tensor>): Projection | undefined {
  const [, experts, part, end] = STACKED.exec(name) ?? [];
  // MLX has these only together; a down_proj.weight of another program may be transposed.
  const up = byName.get(`${experts}up_proj.${end}`);
  if (experts === undefined || up === undefined) return undefined;
  const isSplit = part === 'gate';
  const parts = [byName.get(name), ...(isSplit ? [up] : [])];
  const stem = `${experts}${isSplit ? 'gate_up' : 'down'}_proj`;
  return { stem, isBias: end === 'bias', isSplit, parts, shape: (own) => own };
}
