/**
 * Declares each hyperparameter once, as a row: its name in config.json, its GGUF key and its range.
 *
 *   config.json ──▶ readHparams ──▶ values ──▶ writeHparams ──▶ GGUF keys ──▶ readBack ──▶ config.json
 *
 * Settings that a GGUF cannot express are refused here, since the file would load and produce garbage.
 * Read next: decoder-hparams.ts, the rows that most families share.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { type ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { JsonObject } from '../../checkpoint/json.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import type { ModelTensor } from '../family.ts';
import { modelFaults, unimplementedConfig } from '../faults.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { f32, u32 } from '../key-values.ts';

/** `Others` are the values of other rows that this one needs; the rows may be in any order. */
export interface Hparam<Value, Others = unknown> {
  readonly read: (config: ConfigReader, h: Others, checkpoint: Checkpoint) => Value;
  /** GGUF keys, without the architecture in front. */
  readonly write?: (value: Value, h: Others, config: ConfigReader) => readonly KeyValue[];
  /** The entries of config.json from which `read` gets the value that a GGUF has. */
  readonly readBack?: (facts: GgufMetadata) => JsonObject;
  /** Tensors that are computed from the value. */
  readonly tensors?: (value: Value, h: Others) => readonly ModelTensor[];
}

export type Hparams<H> = { readonly [Name in keyof H]: Hparam<H[Name], H> };

export type ValuesOf<Rows> = {
  readonly [Name in keyof Rows]: Rows[Name] extends { read: (...args: never[]) => infer Value }
    ? Value
    : never;
};

// The largest published models have 126 layers, a hidden size of 16384, 128 heads of 128 and 512 experts. The
// limits allow many times that, and keep the tables and products of a hostile config small.
export const LAYERS_MAX = 1024;
export const WIDTH_MAX: number = 2 ** 20;
export const CONTEXT_MAX: number = 2 ** 30;

interface Range {
  readonly min?: number;
  readonly max?: number;
  /** If config.json lacks the value: the default of transformers. */
  readonly default?: number;
  /** If a GGUF lacks the key: the default of llama.cpp. */
  readonly ggufDefault?: number;
}

/** The name in config.json, or that and the other name that some versions of transformers use. */
export type Names = string | readonly [string, string];

/** An integer, from 1 to WIDTH_MAX by default. */
export function integer(names: Names, key: string, range: Range = {}): Hparam<number> {
  const [name, other = name] = typeof names === 'string' ? [names] : names;
  return {
    read: (config) =>
      config.integer(config.has(other) ? other : name, { min: 1, max: WIDTH_MAX, ...range }),
    write: (value) => [u32(key, value)],
    readBack: (facts) => ({ [name]: facts.number(key, range.ggufDefault) }),
  };
}

export function float(name: string, key: string, range: Range): Hparam<number> {
  return {
    ...integer(name, key, range),
    read: (config) => config.number(name, range),
    write: (value) => [f32(key, value)],
  };
}

/** An f32 that takes part in the arithmetic: rounded as a GGUF has it, so that both give the same imatrix. */
export function factor(name: string, key: string, range: Range): Hparam<number> {
  const row = float(name, key, { min: 1e-6, max: 1e6, ...range });
  return { ...row, read: (...all) => Math.fround(row.read(...all)) };
}

/** An integer key that follows from other values. */
export function derived<H>(key: string, of: (h: H) => number): Hparam<number, H> {
  return { read: (_, h) => of(h), write: (value) => [u32(key, value)] };
}

/** Whether any layer has this tensor, for a layout that only the tensors show. */
export function hasTensor(name: string): Hparam<boolean> {
  return {
    read: (_config, _h, { tensors, unusable }) =>
      [...tensors.keys(), ...unusable.keys()].some((each) => each.endsWith(`.${name}`)),
  };
}

/**
 * A setting of which only one value is supported, usually because llama.cpp has it built in.
 * @param key set if a GGUF of another program may state a different number
 */
export function fixed(
  name: string,
  value: string | number | boolean,
  why: string,
  key?: string,
): Hparam<void> {
  const stated = (config: ConfigReader): typeof value => {
    if (typeof value === 'string') return config.string(name, { default: value });
    if (typeof value === 'number') return config.number(name, { default: value });
    return config.boolean(name, { default: value });
  };
  return {
    read: (config) => {
      if (stated(config) === value) return;
      if (key !== undefined) refuseUnimplemented(config, name, why);
      refuse(config, name, why);
    },
    readBack: (facts) => (key === undefined ? {} : { [name]: facts.number(key, Number(value)) }),
  };
}

/** Refuses a setting that llama.cpp may support. @throws FaultError QD-2307 */
export function refuseUnimplemented({ file }: ConfigReader, key: string, why: string): never {
  throw new FaultError(unimplementedConfig, { file, key, why });
}

/** Refuses a setting that llama.cpp cannot follow. @throws FaultError QD-2307 */
export function refuse({ file }: Pick<ConfigReader, 'file'>, key: string, why: string): never {
  throw new FaultError(modelFaults.unsupportedConfig, { file, key, why });
}

/** The values of the text model; multimodal models have a separate object for them. */
export function textConfig(config: JsonObject): JsonObject {
  const { text_config: text } = config;
  return isJsonObject(text) ? { ...config, ...text } : config;
}

const namesOf = <H>(rows: Hparams<H>) => Object.keys(rows) as (keyof H)[];

/** @throws FaultError QD-2205, QD-2206 (values), QD-2307 (settings that no GGUF can express) */
export function readHparams<H>(rows: Hparams<H>, config: ConfigReader, checkpoint: Checkpoint): H {
  const values = new Map<keyof H, unknown>();
  // A row is read when it is first needed.
  const h = {} as H;
  for (const name of namesOf(rows)) {
    const get = (): unknown => {
      if (!values.has(name)) values.set(name, rows[name].read(config, h, checkpoint));
      return values.get(name);
    };
    Object.defineProperty(h, name, { get, enumerable: true });
  }
  return { ...h };
}

/** llama.cpp's converter writes these keys first, in this order; the others follow in the order of their rows. */
const COMMON_KEYS = [
  /^block_count$/,
  /^context_length$/,
  /^embedding_length$/,
  /^feed_forward_length$/,
  /^attention\.head_count/,
  /^rope\.dimension_sections$/,
  /^rope\.(?:scaling\.(?!yarn_log)|freq_base)/,
  /^attention\.rope_pattern$/,
  /^attention\.layer_norm_rms_epsilon$/,
  /^expert_(?:used_)?count$/,
  /^attention\.(?:key|value)_length$/,
];

export function writeHparams<H>(rows: Hparams<H>, h: H, config: ConfigReader): KeyValue[] {
  const rank = ({ key }: KeyValue): number => {
    const index = COMMON_KEYS.findIndex((pattern) => pattern.test(key));
    return index < 0 ? COMMON_KEYS.length : index;
  };
  return namesOf(rows)
    .flatMap((name) => rows[name].write?.(h[name], h, config) ?? [])
    .sort((one, other) => rank(one) - rank(other));
}

export function generatedTensors<H>(rows: Hparams<H>, h: H): ModelTensor[] {
  return namesOf(rows).flatMap((name) => rows[name].tensors?.(h[name], h) ?? []);
}

/** @throws FaultError QD-3302 if a value is missing or of another kind */
export function readBack<H>(rows: Hparams<H>, facts: GgufMetadata): JsonObject {
  return Object.assign({}, ...namesOf(rows).map((name) => rows[name].readBack?.(facts)));
}

/** For each layer: true, except in the last of every `interval` layers. */
export function allButEvery(interval: number, layers: number): boolean[] {
  return Array.from({ length: layers }, (_, n) => (n + 1) % interval !== 0);
}
