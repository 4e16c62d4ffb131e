/**
 * Reads a model's RoPE settings from config.json.
 *
 *   rope_parameters, or rope_theta with rope_scaling ──▶ readRope ──▶ Rope
 *
 * transformers 5 saves the first, transformers 4 the second. People extend the context by adding rope_scaling
 * to either, so it takes precedence. Read next: rope-angles.ts, which computes the cosines and sines.
 */

import { defects } from '../../../../proto/defects.ts';
import { defect, type Notice } from '../../../../proto/events/notices.ts';
import { type ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import { frequenciesOf, ln } from '../forward/rope-angles.ts';
import type { Growth } from '../forward.ts';
import { quoted } from '../quoted.ts';
import { refuse, refuseUnimplemented } from './hparams.ts';

export interface Rope {
  /** Set for partial RoPE: how many leading dimensions of a head are rotated. */
  readonly width?: number;
  readonly base: number;
  /** What the angle of each pair is divided by; undefined is 1. */
  readonly factors?: Float32Array;
  /** The parameters from which llama.cpp computes them; if absent, the GGUF stores the factors. */
  readonly scaling?: Linear | Yarn;
  /** What rotated heads are multiplied by; undefined is 1. */
  readonly magnitude?: number;
  /** Applies to the queries only. */
  readonly growth?: Growth;
}

interface Linear {
  readonly type: 'linear';
  readonly factor: number;
}

interface Yarn {
  readonly type: 'yarn';
  readonly factor: number;
  /** The original context length. */
  readonly positions: number;
  readonly betaFast: number;
  readonly betaSlow: number;
  readonly logMultiplier?: number;
  /** Whether the ends of the blended pairs are integers. */
  readonly rounds: boolean;
}

/** The RoPE type of a GGUF that stores the factors themselves. */
export const STORED = 'stored';

const BASE = { min: 2, max: 1e12 };
const FACTOR = { min: 1, max: 1e6 };
/** The range of a frequency divisor; it is very large for a pair that is not rotated. */
const DIVISOR = { min: 1, max: 1e38 };
const POSITIONS = { min: 1, max: 2 ** 30 };

/** The objects with RoPE settings; the first that has a value wins. */
function partsOf(config: ConfigReader): readonly ConfigReader[] {
  return ['rope_scaling', 'rope_parameters']
    .filter((key) => config.has(key))
    .map((key) => config.object(key))
    .filter((part) => part.keys().length > 0);
}

/** Older files call it `type`. For text, M-RoPE is the default kind. */
function typeOf(part: ConfigReader | undefined): string {
  const type = part?.string('type', { default: 'default' }) ?? 'default';
  const stated = part?.string('rope_type', { default: type }) ?? type;
  return stated === 'mrope' ? 'default' : stated;
}

export const ropeType = (config: ConfigReader): string => typeOf(partsOf(config)[0]);

/** The object that has a RoPE setting, else config.json itself. */
export function holderOf(config: ConfigReader, key: string): ConfigReader {
  return partsOf(config).find((part) => part.has(key)) ?? config;
}

export interface RopeDefaults {
  /** 10000 if absent. */
  readonly base?: number;
  /** The rotated fraction of a head, in a family for which llama.cpp supports partial RoPE. */
  readonly share?: number;
}

/** @throws FaultError QD-2307 for a kind that no GGUF of such a model can express */
export function readRope(config: ConfigReader, headDim: number, usual: RopeDefaults): Rope {
  const width = readRotated(config, headDim, usual.share);
  const base = readBase(config, usual.base);
  return { ...readAngles(config, base, width ?? headDim), ...(width !== undefined && { width }) };
}

/** Checks them all, also those that a family ignores or rounds. @throws FaultError QD-2206 */
export function checkRotaryFactors(config: ConfigReader): void {
  const parts = partsOf(config);
  const ofLayerKinds = parts.flatMap((part) =>
    part.keys().flatMap((key) => (isJsonObject(part.values[key]) ? part.object(key) : [])),
  );
  for (const holder of [config, ...parts, ...ofLayerKinds]) {
    holder.number('partial_rotary_factor', { min: 0, max: 1, default: 1 });
  }
}

/** As Rope.width. */
export function readRotated(
  config: ConfigReader,
  headDim: number,
  usualShare?: number,
  key = 'partial_rotary_factor',
) {
  const share = holderOf(config, key).number(key, { default: usualShare ?? 1 });
  if (share === 1) return undefined;
  if (usualShare === undefined) refuse(config, key, 'partial RoPE');
  const width = Math.floor(Math.fround(share * headDim));
  if (width < 2 || width > headDim || width % 2 !== 0) {
    config.wrong(key, `${width} of ${headDim} dimensions cannot be rotated in pairs`);
  }
  return width;
}

/** Rounded as a GGUF has it: both must give the same imatrix. */
export function readBase(config: ConfigReader, otherwise = 10_000, name = 'rope_theta'): number {
  return Math.fround(holderOf(config, name).number(name, { ...BASE, default: otherwise }));
}

export function readAngles(config: ConfigReader, base: number, width: number): Rope {
  const [scaling] = partsOf(config);
  const type = typeOf(scaling);
  if (scaling === undefined || type === 'default') return { base };
  // If not stated, this is the model's current context length.
  const positions = (): number =>
    (scaling.has(ORIGINAL) ? scaling : config).integer(
      scaling.has(ORIGINAL) ? ORIGINAL : 'max_position_embeddings',
      POSITIONS,
    );
  switch (type) {
    case 'linear':
      return { base, ...linear(scaling, width) };
    case 'yarn':
      return { base, ...yarn(scaling, { base, width, positions: positions() }) };
    case STORED:
      return {
        base,
        factors: Float32Array.from(scaling.numbers('factors', { length: width / 2, ...DIVISOR })),
      };
    case 'llama3':
      return { base, factors: llama3Factors(scaling, { base, width, positions: positions() }) };
    case 'longrope':
      return refuseUnimplemented(config, 'rope_type', 'longrope is supported only for Phi');
    default:
      return refuse(
        config,
        'rope_type',
        `RoPE type ${JSON.stringify(type)}; supported: default, linear, llama3 and yarn`,
      );
  }
}

const ORIGINAL = 'original_max_position_embeddings';

const everywhere = ['rope_type', 'type', 'rope_theta', 'partial_rotary_factor'];
/** What `readRope` takes from the object, by type. */
const used: ReadonlyMap<string, readonly string[]> = new Map([
  ['linear', ['factor']],
  ['llama3', ['factor', ORIGINAL, 'low_freq_factor', 'high_freq_factor']],
  [
    'yarn',
    [
      ...['factor', ORIGINAL, 'beta_fast', 'beta_slow', 'mscale', 'mscale_all_dim'],
      ...['attention_factor', 'llama_4_scaling_beta', 'truncate'],
    ],
  ],
]);

// Keys that other model classes put outside of the object.
const beside = /^(?:rope_(?!theta$|scaling$|parameters$)|rotary|original_max_position)/;

/**
 * Notices about RoPE settings that quantd or llama.cpp ignores.
 * @param own the settings that the model's family reads itself
 */
export function ropeNotices(config: ConfigReader, own: readonly string[]): readonly Notice[] {
  const parts = partsOf(config);
  const [scaling, other] = parts;
  const type = typeOf(scaling);
  const isUntyped = scaling !== undefined && !scaling.has('rope_type') && !scaling.has('type');
  if (isUntyped && (scaling.values['factor'] ?? 1) !== 1)
    return [defect(defects.untypedRopeScaling, { file: config.file })];
  const known = [...everywhere, ...(used.get(type) ?? [])];
  // Gemma has an object for each kind of layer.
  const isFlat = scaling?.has('full_attention') !== true;
  // For text, all three parts of an M-RoPE position are the same.
  const unknown = (isFlat ? (scaling?.keys() ?? []) : [])
    .filter((key) => !known.includes(key) && !key.startsWith('mrope'))
    .filter((key) => scaling?.has(key));
  const { rope_theta: base } = config.values;
  const isSame = parts.every(({ values }) => (values['rope_theta'] ?? base) === base);
  const around = config
    .keys()
    .filter((key) => beside.test(key) || (key === 'rope_theta' && !(isFlat && isSame)))
    .filter((key) => config.has(key) && config.values[key] !== false);
  const ignored = [...unknown, ...around]
    .filter((key) => !own.includes(key))
    .map(quoted)
    .join(', ');
  return [
    ...(other !== undefined && typeOf(other) !== type
      ? [
          `config.json has rope_scaling (${type}) and rope_parameters (${typeOf(other)}): using the former`,
        ]
      : []),
    ...(ignored === '' ? [] : [`ignoring these RoPE settings in config.json: ${ignored}`]),
    ...(type === 'yarn' && scaling?.boolean('truncate', { default: true }) === false
      ? ['llama.cpp rounds the ranges of YaRN, though config.json says "truncate": false']
      : []),
  ];
}

function linear(scaling: ConfigReader, width: number): Omit<Rope, 'base'> {
  const factor = scaling.number('factor', FACTOR);
  const factors = new Float32Array(width / 2).fill(Math.fround(factor));
  return { factors, scaling: { type: 'linear', factor } };
}

interface Trained {
  readonly base: number;
  readonly width: number;
  /** The original context length. */
  readonly positions: number;
}

/** High frequencies are kept, low ones are scaled by the factor, those between are blended. */
function yarn(scaling: ConfigReader, { base, width, positions }: Trained): Omit<Rope, 'base'> {
  const factor = Math.fround(scaling.number('factor', FACTOR));
  const betaFast = scaling.number('beta_fast', { min: 1e-3, max: 1e6, default: 32 });
  const betaSlow = scaling.number('beta_slow', { min: 1e-3, max: 1e6, default: 1 });
  const logMultiplier = scaling.number('mscale_all_dim', { min: 0, max: 100, default: 0 });
  const rate = Math.fround(
    scaling.number('llama_4_scaling_beta', { min: 0, max: 100, default: 0 }),
  );
  // The pair that completes this many rotations over the context.
  const pairAt = (turns: number): number =>
    (width * ln(positions / (2 * Math.PI * turns))) / (2 * ln(base));
  const first = Math.max(0, Math.floor(pairAt(betaFast)));
  const last = Math.min(width - 1, Math.ceil(pairAt(betaSlow)));
  const factors = Float32Array.from({ length: width / 2 }, (_, pair) => {
    const share = Math.min(1, Math.max(0, (pair - first) / Math.max(0.001, last - first)));
    return 1 / (1 - share + share / factor);
  });
  const growth = 0.1 * ln(factor);
  const magnitude = (1 + growth) / (1 + logMultiplier * growth);
  checkMagnitude(scaling, magnitude);
  return {
    factors,
    scaling: {
      type: 'yarn',
      factor,
      positions,
      betaFast,
      betaSlow,
      rounds: scaling.boolean('truncate', { default: true }),
      ...(logMultiplier > 0 && { logMultiplier }),
    },
    magnitude,
    ...(rate > 0 && { growth: { rate, positions } }),
  };
}

/** transformers takes these two into account, llama.cpp does not. */
function checkMagnitude(scaling: ConfigReader, magnitude: number): void {
  const isExpressible =
    scaling.number('mscale', { default: 1 }) === 1 &&
    Math.abs(scaling.number('attention_factor', { default: magnitude }) - magnitude) < 1e-3;
  if (isExpressible) return;
  refuse(scaling, 'mscale', 'llama.cpp supports only the default mscale and attention_factor');
}

/**
 * Long wavelengths are scaled by the factor, short ones stay, those between are blended. Each step is rounded
 * to binary32, as where the published GGUFs were made.
 */
function llama3Factors(scaling: ConfigReader, { base, width, positions }: Trained): Float32Array {
  const { fround } = Math;
  const factor = scaling.number('factor', FACTOR);
  const low = scaling.number('low_freq_factor', { min: 1e-6, max: 1e6, default: 1 });
  const high = scaling.number('high_freq_factor', { min: 1e-6, max: 1e6, default: 4 });
  if (high <= low)
    scaling.wrong('high_freq_factor', `${high} is not above low_freq_factor, ${low}`);
  return Float32Array.from(frequenciesOf({ width, base }), (exact) => {
    const frequency = fround(1 / fround(1 / exact));
    const ubatch = fround(fround(2 * Math.PI) / frequency);
    if (ubatch < positions / high) return 1;
    if (ubatch > positions / low) return factor;
    const ubatches = fround(positions / ubatch);
    const smooth = fround(fround(ubatches - fround(low)) / fround(high - low));
    return 1 / fround(fround(fround(1 - smooth) / fround(factor)) + smooth);
  });
}
