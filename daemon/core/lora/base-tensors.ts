/**
 * Finds the rows of a base model's files that belong to a module of an adapter.
 *
 * An adapter names modules as its trainer had them in memory, which is not always how a checkpoint stores them:
 * prefixes differ, and experts may be stacked, fused or single.
 */

import type { Checkpoint, UnusableTensor } from '../checkpoint/checkpoint.ts';
import type { JsonObject } from '../checkpoint/json.ts';
import { normalize } from '../checkpoint/normalize/normalize.ts';
import type { SavedForms } from '../checkpoint/normalize/saved-forms.ts';
import { findFamily } from '../models/families.ts';
import type { LoraRules } from '../models/family.ts';
import { plainName } from '../models/tensor-sources.ts';
import { countColumns, countElements } from './merged-tensor.ts';

export interface BaseModel extends Pick<Checkpoint, 'tensors' | 'unusable' | 'files'> {
  readonly config: JsonObject;
}

/** A stored tensor, or one of its matrices, or half of that. */
export interface Target {
  /** The name in the file. */
  readonly name: string;
  readonly firstRow: number;
  readonly shape: readonly number[];
  /** Why the adapter cannot change it. */
  readonly obstacle?: string | undefined;
}

/** The targets whose rows, in turn, are one matrix of the trained model. */
export type Matrix = readonly Target[];

const SINGLE_EXPERT = /^(.*\.experts)\.(\d+)\.((?:gate|up|down)_proj)\.weight$/;
export const REARRANGED = 'the base model stores it in another layout';
const QUANTIZED = 'the base model has it quantized';

const moduleKey = (name: string): string =>
  plainName(name)
    .replace(/^model\./, '')
    .replace('.vision_model.', '.');

export class BaseTensors {
  readonly rules: LoraRules;
  readonly savedAs: SavedForms;
  readonly #config: JsonObject;
  readonly #targets = new Map<string, Target>();
  readonly #experts = new Map<string, readonly Matrix[]>();

  constructor(base: BaseModel) {
    this.#config = base.config;
    const family = findFamily(base);
    this.rules = family?.lora ?? {};
    this.savedAs = family?.savedAs ?? {};
    const { tensors, unusable } = normalize(base, base.config, this.savedAs);
    for (const tensor of [...tensors.values(), ...unusable.values()]) {
      const name = tensor.saved?.name ?? tensor.name;
      const stored = base.tensors.get(name);
      this.#targets.set(
        moduleKey(tensor.name),
        stored ? locate(tensor, stored) : quantized(tensor),
      );
    }
  }

  /** The family's own name, without prefixes, for a tensor of any program. */
  keyOf(name: string): string {
    const blank = { name, file: '', offset: 0, bytes: 0, dtype: 'F32', shape: [] } as const;
    const single = { tensors: new Map([[name, blank]]), unusable: new Map() };
    const [own = name] = normalize(single, this.#config, this.savedAs).tensors.keys();
    return moduleKey(own);
  }

  /** Whether the files have each of these experts as [in, out]. */
  storesTransposed(path: string): boolean {
    const [, width = 0, hidden] = this.#lookUp(`${path}.down_proj`)?.shape ?? [];
    const gateUp = this.#lookUp(`${path}.gate_up_proj`)?.shape ?? [];
    return `${gateUp.slice(1)}` === `${[hidden, 2 * width]}`;
  }

  keys(): Iterable<string> {
    return this.#targets.keys();
  }

  add(name: string, target: Target): void {
    this.#targets.set(this.keyOf(name), target);
  }

  find(name: string): Target | undefined {
    const [, path = '', expert, part] = SINGLE_EXPERT.exec(name) ?? [];
    if (part === undefined) return this.#lookUp(name) ?? this.#findHalf(name);
    return this.experts(path, part)[Number(expert)]?.[0];
  }

  /** One matrix for each expert; none if the model has no such parameter. */
  experts(path: string, parameter: string): readonly Matrix[] {
    const name = `${path}.${parameter}`;
    return this.#experts.getOrInsertComputed(name, () => this.#findExperts(path, parameter));
  }

  #findExperts(path: string, parameter: string): readonly Matrix[] {
    const own = this.#storedExperts(path, parameter);
    if (own.length > 0) return own.map((matrix) => [matrix]);
    if (parameter === 'gate_up_proj') {
      const ups = this.#storedExperts(path, 'up_proj');
      const gates = this.#storedExperts(path, 'gate_proj');
      return gates.map((gate, expert) => [gate, ...ups.slice(expert, expert + 1)]);
    }
    const half = ['gate_proj', 'up_proj'].indexOf(parameter);
    if (half < 0) return [];
    const isTransposed = this.storesTransposed(path);
    return this.#storedExperts(path, 'gate_up_proj').map((both) => [
      isTransposed ? { ...both, obstacle: REARRANGED } : takeHalf(both, half),
    ]);
  }

  #findHalf(name: string): Target | undefined {
    const { fused } = this.rules;
    if (fused === undefined) return undefined;
    const key = this.keyOf(name);
    for (const [half, module] of fused.halves.entries()) {
      const both = this.#targets.get(key.replace(`.${module}.weight`, `.${fused.name}.weight`));
      if (both !== undefined) return takeHalf(both, half);
    }
    return undefined;
  }

  #storedExperts(path: string, parameter: string): Target[] {
    const name = `${path}.${parameter}`;
    const packed = this.#lookUp(`${name}_blocks`);
    if (packed !== undefined) return [packed];
    const stack = this.#lookUp(name);
    if (stack?.obstacle !== undefined) return [stack];
    if (stack?.shape.length === 3) {
      const [count = 0, rows = 0, columns = 0] = stack.shape;
      return Array.from({ length: rows * columns && count }, (_, expert) => {
        return { ...stack, firstRow: stack.firstRow + expert * rows, shape: [rows, columns] };
      });
    }
    const singles: Target[] = [];
    for (;;) {
      const single = this.#lookUp(`${path}.${singles.length}.${parameter}.weight`);
      if (single === undefined) return singles;
      singles.push(single);
    }
  }

  #lookUp(name: string): Target | undefined {
    const known = this.#targets.get(moduleKey(name)) ?? this.#targets.get(this.keyOf(name));
    if (known !== undefined) return known;
    const isRearranged = this.rules.rearranged?.some((each) => name.endsWith(`.${each}`));
    return isRearranged ? { name, firstRow: 0, shape: [], obstacle: REARRANGED } : undefined;
  }
}

function takeHalf(both: Target, half: number): Target {
  const [all = 0, columns = 0] = both.shape;
  return { ...both, firstRow: both.firstRow + (half * all) / 2, shape: [all / 2, columns] };
}

function quantized({ name, shape }: UnusableTensor): Target {
  return { name, firstRow: 0, shape, obstacle: QUANTIZED };
}

function locate({ saved, shape, offset }: UnusableTensor, stored: UnusableTensor): Target {
  const rowBytes = (stored.bytes / countElements(stored.shape)) * countColumns(stored.shape);
  const isRearranged = saved?.pieces !== undefined || saved?.isPlusOne === true;
  return {
    name: stored.name,
    firstRow: (offset - stored.offset) / rowBytes,
    shape,
    obstacle: isRearranged ? 'another program has rearranged it in the base model' : undefined,
  };
}
