/**
 * Reads a model's hyperparameters from the metadata and tensors of a GGUF.
 *
 *   Model (gguf-model.ts) ──▶ GgufMetadata ──▶ ModelFamily.configOf ──▶ config.json values
 */

import { FaultError } from '../../../proto/fault.ts';
import type { KeyValue, MetadataValue } from '../gguf/metadata.ts';
import { byKey } from '../gguf/split.ts';
import { ggufModelFaults } from './gguf-faults.ts';

/** The part of a Model that is needed here; family.ts, which has Model, imports this file. */
interface ReadModel {
  readonly shape: { readonly architecture: string };
  readonly general: readonly KeyValue[];
  /** Of a model that was described from a checkpoint. */
  readonly parameters?: readonly KeyValue[];
  readonly tensors: readonly { readonly name: string; readonly shape: readonly number[] }[];
}

export class GgufMetadata {
  /** The divisors of the RoPE frequencies, where a tensor holds them. */
  readonly factors: readonly number[] | undefined;
  /** The keys that have been asked for, without the architecture prefix. */
  readonly readKeys: Set<string> = new Set();
  readonly #architecture: string;
  readonly #values: ReadonlyMap<string, MetadataValue>;
  readonly #shapes: ReadonlyMap<string, readonly number[]>;

  constructor({ shape, general, parameters = [], tensors }: ReadModel, factors?: Float32Array) {
    this.factors = factors && [...factors];
    this.#architecture = shape.architecture;
    this.#values = byKey([...general, ...parameters]);
    this.#shapes = new Map(tensors.map((tensor) => [tensor.name, tensor.shape]));
  }

  has(tensor: string): boolean {
    return this.#shapes.has(tensor);
  }

  /** Rows of the embedding table. */
  get vocabulary(): number {
    return this.#shapes.get('token_embd.weight')?.[1] ?? 0;
  }

  get headDim(): number {
    const even = this.number('embedding_length') / this.number('attention.head_count');
    return this.number('attention.key_length', even);
  }

  /** @param key without the architecture prefix */
  number(key: string, otherwise?: number): number {
    const value = this.#find(key)?.value ?? otherwise;
    // Some writers use 64 bits.
    const number = typeof value === 'bigint' ? Number(value) : value;
    return typeof number === 'number' ? number : this.#wrong(key);
  }

  flag(key: string, otherwise: boolean): boolean {
    const value = this.#find(key)?.value ?? otherwise;
    return typeof value === 'boolean' ? value : this.#wrong(key);
  }

  /** A list of any length, with 64-bit integers unrounded; empty if the key is missing. */
  list(key: string): readonly unknown[] {
    const value = this.#find(key);
    if (value === undefined) return [];
    return value.type === 'array' ? [...value.value] : this.#wrong(key);
  }

  states(key: string): boolean {
    return this.#values.has(`${this.#architecture}.${key}`);
  }

  isList(key: string): boolean {
    return this.#find(key)?.type === 'array';
  }

  text(key: string): string | undefined {
    const value = this.#find(key);
    return value?.type === 'string' ? value.value : undefined;
  }

  /** One value per layer, even if the file has one value for all. */
  numbers(key: string, layers: number): readonly number[] {
    const value = this.#find(key);
    if (value?.type !== 'array') return new Array<number>(layers).fill(this.number(key));
    const numbers = [...value.value].filter((each) => typeof each === 'number');
    return numbers.length === layers ? numbers : this.#wrong(key);
  }

  flags(key: string, layers: number): readonly boolean[] {
    const value = this.#find(key);
    const flags =
      value?.type === 'array'
        ? [...value.value].filter((each) => each === true || each === false)
        : [];
    return flags.length === layers ? flags : this.#wrong(key);
  }

  #find(key: string): MetadataValue | undefined {
    this.readKeys.add(key);
    return this.#values.get(`${this.#architecture}.${key}`);
  }

  #wrong(key: string): never {
    const name = `${this.#architecture}.${key}`;
    const why = this.#values.has(name) ? 'its value does not fit' : 'it is missing';
    throw new FaultError(ggufModelFaults.badFact, { key: name, why });
  }
}
