/** Checks the library's options, and turns them into those of a command, with the command's defaults. */

import { Command, InvalidArgumentError } from 'commander';
import * as z from 'zod';
import { FaultError } from '../../proto/fault.ts';
import type { Usage } from '../commands/quantize.ts';
import { withReleaseOptions } from '../commands/release.ts';
import { withScoreOptions } from '../commands/score.ts';
import { withTuneOptions } from '../commands/tune.ts';
import { withUpdateOptions } from '../commands/update.ts';
import { commandFaults } from '../faults.ts';
import { parseDefectCodes } from '../options/allow-option.ts';
import { CHUNK_TOKENS_MAX, CHUNK_TOKENS_MIN } from '../options/calibration-options.ts';
import { memorySize } from '../options/option-values.ts';
import type { OptionsOf } from '../options/shared-options.ts';
import { cardSizes, fileSizes } from '../options/size-options.ts';
import type * as Api from './api.d.ts';

/** A schema for every option, so that none is declared and then refused. */
type Schemas<Options> = { [Key in keyof Options]-?: z.ZodType<Options[Key]> };

const text = z.string().min(1);
const texts = z.array(text).readonly();

const daemon = {
  data: text.optional(),
  threads: z.int().min(1).optional(),
  gpu: z.union([z.enum(['on', 'off']), z.int().min(0)]).optional(),
  signal: z.instanceof(AbortSignal).optional(),
  onEvent: z.custom<() => void>((value) => typeof value === 'function').optional(),
} satisfies Schemas<Api.DaemonOptions>;

const plan = {
  ...daemon,
  types: texts.optional(),
  sizes: texts.optional(),
  fits: text.optional(),
  vram: text.optional(),
  best: z.boolean().optional(),
  calibration: texts.optional(),
  chunks: z.int().min(1).optional(),
  ctx: z.int().min(CHUNK_TOKENS_MIN).max(CHUNK_TOKENS_MAX).optional(),
  imatrix: text.optional(),
  recipe: text.optional(),
  like: text.optional(),
  base: text.optional(),
  name: text.optional(),
  allow: texts.optional(),
  scoreChunks: z.int().min(0).optional(),
  out: text.optional(),
} satisfies Schemas<Api.PlanOptions>;

const quantize = {
  ...plan,
  out: text,
  overwrite: z.boolean().optional(),
} satisfies Schemas<Api.QuantizeOptions>;

const score = {
  ...daemon,
  files: z.array(text).min(1).readonly(),
  texts: texts.optional(),
  chunks: z.int().min(2).optional(),
  base: text.optional(),
} satisfies Schemas<Api.ScoreOptions>;

const tune = {
  ...daemon,
  file: text,
  out: text.regex(/\.gguf$/i),
  calibration: texts.optional(),
  steps: z.int().min(1).optional(),
  ctx: z.int().min(16).optional(),
  scoreChunks: z.int().min(0).optional(),
  base: text.optional(),
  overwrite: z.boolean().optional(),
} satisfies Schemas<Api.TuneOptions>;

const update = {
  ...daemon,
  add: texts.optional(),
  remove: texts.optional(),
  source: text.optional(),
  base: text.optional(),
  calibration: texts.optional(),
  overwrite: z.boolean().optional(),
  signer: text.optional(),
  allow: texts.optional(),
  out: text.optional(),
  dryRun: z.boolean().optional(),
} satisfies Schemas<Api.UpdateOptions>;

export const schemas = { plan, quantize, score, tune, update, inspect: daemon };

/** Commander reads the environment only when it parses arguments. */
export function hubOptions(): { readonly hubUrl?: string } {
  const { HF_ENDPOINT } = process.env;
  return HF_ENDPOINT === undefined ? {} : { hubUrl: HF_ENDPOINT };
}

function invalidOptions(why: string): FaultError {
  return new FaultError(commandFaults.badOptions, { why });
}

export const usage: Usage = {
  error: (message) => {
    throw invalidOptions(message.replace(/^error: /, ''));
  },
};

/** Plain JavaScript has no compiler to find a misspelled option. */
export function checkArguments(source: unknown, options: unknown, shape: z.ZodRawShape): void {
  const schema = z.object({ source: text, options: z.strictObject(shape) });
  const [issue] = schema.safeParse({ source, options }).error?.issues ?? [];
  if (issue !== undefined) throw invalidOptions(`${issue.path.join('.')}: ${issue.message}`);
}

/** For `quantize`, `plan` and `release`; the last has the options of all three. */
export function outputOptionsOf(
  options: Api.PlanOptions & Pick<Api.QuantizeOptions, 'overwrite'>,
): OptionsOf<typeof withReleaseOptions> {
  const {
    types = [],
    sizes = [],
    calibration = [],
    out = '.',
    fits,
    vram,
    chunks,
    imatrix,
  } = options;
  if (imatrix !== undefined && calibration.length > 0) {
    throw invalidOptions('imatrix cannot be used with calibration');
  }
  const defaults = { ...withReleaseOptions(new Command()).opts(), ...hubOptions() };
  return {
    ...defaults,
    ...(chunks !== undefined && { chunks }),
    ...(options.ctx !== undefined && { ctx: options.ctx }),
    out,
    imatrix,
    type: [...types],
    size: parseSizes('sizes', sizes),
    fits: fits === undefined ? undefined : parseValue('fits', () => memorySize(fits)),
    vram: vram === undefined ? undefined : parseValue('vram', () => cardSizes(vram)),
    calibration: [...calibration],
    best: options.best || undefined,
    overwrite: options.overwrite || undefined,
    recipe: options.recipe,
    like: options.like,
    base: options.base,
    name: options.name,
    allow: parseAllowed(options),
    scoreChunks: options.scoreChunks ?? defaults.scoreChunks,
  };
}

export function scoreOptionsOf(options: Api.ScoreOptions): OptionsOf<typeof withScoreOptions> {
  const defaults = { ...withScoreOptions(new Command()).opts(), ...hubOptions() };
  const { texts = [], chunks = defaults.chunks, base } = options;
  return { ...defaults, text: [...texts], chunks, base };
}

export function tuneOptionsOf(
  options: Api.TuneOptions,
): OptionsOf<typeof withTuneOptions> & Pick<Api.TuneOptions, 'out'> {
  const defaults = { ...withTuneOptions(new Command()).opts(), ...hubOptions() };
  const {
    steps = defaults.steps,
    ctx = defaults.ctx,
    scoreChunks = defaults.scoreChunks,
  } = options;
  const { out, base, calibration = [] } = options;
  const overwrite = options.overwrite || undefined;
  return {
    ...defaults,
    out,
    base,
    steps,
    ctx,
    scoreChunks,
    overwrite,
    calibration: [...calibration],
  };
}

export function updateOptionsOf(options: Api.UpdateOptions): OptionsOf<typeof withUpdateOptions> {
  const { add = [], remove = [], calibration = [], source, base, signer, out } = options;
  return {
    ...withUpdateOptions(new Command()).opts(),
    ...hubOptions(),
    add: parseSizes('add', add),
    remove: [...remove],
    calibration: [...calibration],
    source,
    base,
    signer,
    out,
    allow: parseAllowed(options),
    overwrite: options.overwrite || undefined,
    dryRun: options.dryRun || undefined,
    publish: false,
  };
}

function parseSizes(option: string, sizes: readonly string[]): ReturnType<typeof fileSizes> {
  return sizes.flatMap((size) => parseValue(option, () => fileSizes(size, [])));
}

function parseAllowed({ allow }: Pick<Api.PlanOptions, 'allow'>) {
  return allow && parseValue('allow', () => parseDefectCodes(String(allow)));
}

function parseValue<Value>(option: string, parse: () => Value): Value {
  try {
    return parse();
  } catch (error) {
    if (!(error instanceof InvalidArgumentError)) throw error;
    throw invalidOptions(`options.${option}: ${error.message}`);
  }
}
