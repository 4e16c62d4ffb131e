/**
 * The ftypes that users ask for, such as Q4_K_M, and their default types.
 *
 *   name, alias or number ──▶ parseFtype ──▶ Ftype  (read next: type-rules.ts)
 *
 * An ftype is not the type of every tensor: it is a default type and a set of exceptions (ftype-rules.ts).
 * docs/internals/types.md describes the whole procedure.
 */

import { FaultError } from '../../../proto/fault.ts';
import { type BlockTypeName, blockTypes } from '../gguf/block-types.ts';
import { recipeFaults } from './faults.ts';
import { explainUnknown } from './nearest-names.ts';

interface FtypeRow {
  /** `general.file_type` of a file made with it. */
  readonly id: number;
  /** The type of tensors that no rule matches. */
  readonly type: BlockTypeName;
  readonly aliases?: readonly string[];
}

// The numbers are those of `general.file_type` in the GGUF format. 4, 5, 6 and 33 to 35 are
// retired. 39 (NVFP4) is left out: the number is given, but llama.cpp has no rules for it.
// Three defaults are not what the name says: IQ2_S, IQ2_M and IQ3_XS are mixtures of others.
const rows = {
  F32: { id: 0, type: 'F32' },
  F16: { id: 1, type: 'F16' },
  BF16: { id: 32, type: 'BF16' },
  Q8_0: { id: 7, type: 'Q8_0' },
  Q6_K: { id: 18, type: 'Q6_K' },
  Q5_K_M: { id: 17, type: 'Q5_K', aliases: ['Q5_K'] },
  Q5_K_S: { id: 16, type: 'Q5_K' },
  Q5_1: { id: 9, type: 'Q5_1' },
  Q5_0: { id: 8, type: 'Q5_0' },
  Q4_K_M: { id: 15, type: 'Q4_K', aliases: ['Q4_K'] },
  Q4_K_S: { id: 14, type: 'Q4_K' },
  Q4_1: { id: 3, type: 'Q4_1' },
  Q4_0: { id: 2, type: 'Q4_0' },
  IQ4_NL: { id: 25, type: 'IQ4_NL' },
  IQ4_XS: { id: 30, type: 'IQ4_XS' },
  MXFP4_MOE: { id: 38, type: 'MXFP4' },
  Q3_K_L: { id: 13, type: 'Q3_K' },
  Q3_K_M: { id: 12, type: 'Q3_K', aliases: ['Q3_K'] },
  Q3_K_S: { id: 11, type: 'Q3_K' },
  IQ3_M: { id: 27, type: 'IQ3_S' },
  IQ3_S: { id: 26, type: 'IQ3_S' },
  IQ3_XS: { id: 22, type: 'IQ3_S' },
  IQ3_XXS: { id: 23, type: 'IQ3_XXS' },
  Q2_K: { id: 10, type: 'Q2_K' },
  Q2_K_S: { id: 21, type: 'Q2_K' },
  Q2_0: { id: 41, type: 'Q2_0' },
  IQ2_M: { id: 29, type: 'IQ2_S' },
  IQ2_S: { id: 28, type: 'IQ2_XS' },
  IQ2_XS: { id: 20, type: 'IQ2_XS' },
  IQ2_XXS: { id: 19, type: 'IQ2_XXS' },
  TQ2_0: { id: 37, type: 'TQ2_0' },
  TQ1_0: { id: 36, type: 'TQ1_0' },
  IQ1_M: { id: 31, type: 'IQ1_M' },
  IQ1_S: { id: 24, type: 'IQ1_S' },
  Q1_0: { id: 40, type: 'Q1_0' },
} as const satisfies Record<string, FtypeRow>;

interface ExpertTypes {
  /** The type of the down projections; gate and up have the default type. */
  readonly down: BlockTypeName;
  /** The type of gate and up in the one layer that gets more bits. */
  readonly finer?: BlockTypeName;
}

// Mixes for models with experts (expert-rule.ts). Each has the number of the ftype in its name.
const mixRows = {
  Q6_K_MOE: { id: 18, type: 'Q6_K', experts: { down: 'Q8_0' } },
  Q5_K_M_MOE: { id: 17, type: 'Q5_K', experts: { down: 'Q8_0' } },
  Q4_K_M_MOE: { id: 15, type: 'Q4_K', experts: { down: 'Q5_1' } },
  IQ4_XS_MOE: { id: 30, type: 'IQ3_S', experts: { down: 'IQ4_NL', finer: 'IQ4_XS' } },
  Q3_K_M_MOE: { id: 12, type: 'IQ3_XXS', experts: { down: 'IQ4_NL', finer: 'IQ4_XS' } },
} as const satisfies Record<string, FtypeRow & { readonly experts: ExpertTypes }>;

export type FtypeName = keyof typeof rows | keyof typeof mixRows | 'COPY';

export interface Ftype {
  readonly name: FtypeName;
  /** `general.file_type`. */
  readonly id: number;
  /** The type of tensors that no rule matches. */
  readonly type: BlockTypeName;
  readonly aliases: readonly string[];
  /** Set for a mix that llama.cpp does not have. */
  readonly experts?: ExpertTypes;
}

// `Object.entries` widens the keys it has just been given.
const entries = Object.entries(rows) as readonly [FtypeName, FtypeRow][];

/** Every ftype of llama.cpp, roughly from the largest file to the smallest. */
export const ftypes: readonly Ftype[] = entries.map(([name, { id, type, aliases }]) => ({
  name,
  id,
  type,
  aliases: aliases ?? [],
}));

export const expertMixes: readonly Ftype[] = Object.entries(mixRows).map(([name, row]) => ({
  ...row,
  name: name as FtypeName,
  aliases: [],
}));

/** Every tensor keeps its type, and `general.file_type` its value. It has no number. */
const copy: Ftype = { name: 'COPY', id: -1, type: 'F32', aliases: [] };

const byText = new Map<string, Ftype>([
  ...[copy, ...expertMixes].map((ftype) => [ftype.name, ftype] as const),
  ...ftypes.flatMap((ftype) =>
    [ftype.name, ...ftype.aliases, String(ftype.id)].map((text) => [text, ftype] as const),
  ),
]);

const typesByName = new Map<string, BlockTypeName>(
  (Object.keys(blockTypes) as BlockTypeName[]).map((name) => [name.toUpperCase(), name]),
);

/**
 * The ftype with this name or alias (in any case) or `general.file_type` number.
 * @throws FaultError unknownFtype, with the nearest names and the whole list
 */
export function parseFtype(text: string): Ftype {
  const ftype = byText.get(text.toUpperCase());
  if (ftype !== undefined) return ftype;
  const other = otherName(text.toUpperCase());
  if (other !== undefined) throw new FaultError(recipeFaults.unknownFtype, other);
  const names = [...ftypes, ...expertMixes, copy].map(({ name }) => name);
  throw new FaultError(recipeFaults.unknownFtype, { why: explainUnknown(text, names) });
}

/**
 * A refined mix that is not scaled. llama.cpp and Ollama take it for its plain type, since they look for the type
 * before a dot or a dash, so LoRA adapters of the original must fit it.
 */
export const UNSCALED_SUFFIX = '-MR';
/** `_MIXR` with such a dash. Releases of version 0.10 have it. */
export const OLD_DEFAULT_SUFFIX = '-MIXR';
/** A mix whose sensitivities come from a table. Nothing has measured it, so it never has the tag of its plain type. */
export const ESTIMATED_SUFFIX = '_EST';
/** The suffix of any mix. */
export const MIX_SUFFIX: RegExp = /(?:_MIXR?|-MIXR|-MR|_EST)$/;
/** The suffix of a mix that is refined too. */
export const BEST_SUFFIX: RegExp = /(?:[_-]MIXR|-MR)$/;

/** The end of a file's name: an ftype, and what its suffix says. */
export interface TypeName {
  readonly name: string;
  readonly ftype: Ftype;
  /** Whether it is a mix of that ftype's size. */
  readonly isMix: boolean;
  readonly refine: boolean;
}

/** @throws FaultError unknownFtype */
export function parseTypeName(text: string): TypeName {
  const [, base = text, found = ''] = /^(.+)(_MIXR?|-MIXR|-MR|_EST|_R)$/i.exec(text) ?? [];
  const [ftype, suffix] = [parseFtype(base), found.toUpperCase()];
  const [isMix, refine] = [MIX_SUFFIX.test(suffix), suffix.endsWith('R')];
  return { name: ftype.name + suffix, ftype, isMix, refine };
}

/** How to get a file whose name ends in `label`, if that is not an ftype but appears in file names. */
function otherName(label: string): { why: string; hint: string } | undefined {
  const [, base = '', mix, refined] = /^(\w+?)(_MIX|_EST)?(_R|(?<=_MIX|_MOE)R)?$/.exec(label) ?? [];
  if (byText.has(base)) {
    const why = `${label} names ${mix ? 'a mix of that size' : 'a refined file'}`;
    const name = `${base}${mix ?? '_'}${refined ? 'R' : ''}`;
    return { why, hint: `give ${base} here, or make the file: quantd quantize --type ${name}` };
  }
  if (!/^(?:UD-\w{2,16}|Q\d_K_X?L)$/.test(label)) return undefined;
  return {
    why: `${label} is a publisher's own mix of types`,
    hint: `copy it from one of their files: quantd recipe from org/name-GGUF:${label} > mix.toml, then use --recipe mix.toml`,
  };
}

/**
 * The block type with this name, in any case.
 * @throws FaultError unknownBlockType, with the nearest names and the whole list
 */
export function parseBlockType(text: string): BlockTypeName {
  const type = typesByName.get(text.toUpperCase());
  if (type !== undefined) return type;
  const names = [...typesByName.values()];
  throw new FaultError(recipeFaults.unknownBlockType, { why: explainUnknown(text, names) });
}
