/** Finds the weights that a layer names, and lists those that it loads. A part of layer-writer.ts. */

import { FaultError } from '../../../../proto/fault.ts';
import { assert } from '../../../util/assert.ts';
import { modelFaults } from '../faults.ts';
import type { TensorName, Weight } from '../forward.ts';
import { fusionsOf } from '../fused-tensors.ts';

const packingOf = ({ scaling, form }: Weight): string =>
  [scaling?.type, form?.microscaled, form?.hasMultiplier, form?.hasDivisor].join();

export class LayerWeights {
  /** Prepended to every name that a method is given. */
  readonly prefix: string;
  readonly #all: ReadonlyMap<TensorName, Weight>;
  readonly #position: () => number;
  /** With the index of the first operation that needs each. */
  readonly #used = new Map<TensorName, { readonly weight: Weight; readonly at: number }>();

  /** @param position the index of the layer's next operation */
  constructor(all: ReadonlyMap<TensorName, Weight>, prefix: string, position: () => number) {
    this.#all = all;
    this.prefix = prefix;
    this.#position = position;
  }

  has(name: TensorName): boolean {
    return this.#all.has(`${this.prefix}${name}`);
  }

  /** @param tensor with its prefix */
  isKeptF32(tensor: TensorName): boolean {
    return this.#all.get(tensor)?.isKeptF32 === true;
  }

  /** Their order is hashed into the ids of stored sums. */
  used(): Weight[] {
    return [...this.#used.values()].sort((a, b) => a.at - b.at).map(({ weight }) => weight);
  }

  /** The tensor that has the rows of a matrix: itself, or the one that it is fused into. */
  holder(name: TensorName): TensorName {
    if (this.has(name)) return name;
    const fusion = fusionsOf(`${this.prefix}${name}`).find(({ fused }) => this.#all.has(fused));
    return fusion?.fused.slice(this.prefix.length) ?? name;
  }

  use(name: TensorName, shape?: readonly number[]): Weight {
    return this.add(this.find(name, shape));
  }

  add(weight: Weight, at = this.#position()): Weight {
    if (!this.#used.has(weight.tensor)) this.#used.set(weight.tensor, { weight, at });
    return weight;
  }

  optional(name: TensorName | undefined): TensorName | undefined {
    return name !== undefined && this.has(name) ? this.use(name).tensor : undefined;
  }

  /** Two tensors as one weight, which has the name of the first. */
  joined(name: TensorName, other: TensorName): Weight {
    const first = this.find(name);
    const second = this.find(other, first.shape);
    if (packingOf(first) !== packingOf(second)) {
      const why = `it is stored in another type than ${first.tensor}`;
      throw new FaultError(modelFaults.mixedDtypes, { tensor: second.tensor, why });
    }
    const [columns = 0, rows = 0, ...more] = first.shape;
    const [blocks, joinedBlocks] = [first, second].map((each) => each.blocks ?? each.type);
    const mixed = blocks !== joinedBlocks && ({ type: 'F32', blocks, joinedBlocks } as const);
    const both = { ...first, ...mixed, joined: second.tensor, shape: [columns, 2 * rows, ...more] };
    return this.add(both);
  }

  find(name: TensorName, shape?: readonly number[]): Weight {
    const tensor = `${this.prefix}${name}`;
    const weight = this.#all.get(tensor);
    assert(weight !== undefined, `the model has no ${tensor}`);
    if (shape !== undefined) {
      const fits = weight.shape.join() === shape.join();
      assert(fits, `${tensor} is ${weight.shape}, not ${shape}`);
    }
    return weight;
  }
}
