/** Reads the names that publishers give the GGUFs of a repository: which are models, and of which type. */

import { MMPROJ_TYPES } from './requests/mmproj-types.ts';

const PART = /-(\d{5})-of-\d{5}(?=\.gguf$)/;
/** Before llama.cpp could split files, publishers cut large ones into pieces that must be concatenated. */
const PIECE = /\.gguf(?:\.part\d+(?:of\d+)?|-split-[a-z]+|\.[a-z]{2}|\.\d+)$/i;
const TYPE = /(?<![a-z0-9])(?:(?:[it]?q\d|mxfp4)(?:_[a-z0-9]+)*|b?f16|f32)(?![a-z0-9])/gi;
/** Encoders, and the draft models of speculative decoding, by their name or their folder. */
const COMPANION = /mmproj[^/]*$|(?:^|\/)(?:mtp|dflash|dspark|eagle3?|draft)[-_/]/i;
/** The types that can be calibrated. F32 is last of the floats, since it only doubles the download. */
const PRECISE_TYPES = ['BF16', 'F16', 'F32', 'Q8_0', 'Q8_K_XL'];

/** One file for each model: the first part of a split one, and no companion. */
export function listModelFiles(paths: readonly string[]): string[] {
  return paths.filter((path) => {
    // "NAME-Q4_K_M-imatrix.gguf" is a model that was made with an imatrix.
    const isImatrix = /imatrix[^/]*$/i.test(path) && typeInName(path) === undefined;
    const isFirst = Number(PART.exec(path)?.[1] ?? 1) === 1;
    return path.endsWith('.gguf') && isFirst && !isImatrix && !COMPANION.test(path);
  });
}

const MMPROJ = /mmproj[^/]*\.gguf$/i;

const folderOf = (path: string): string => path.slice(0, path.lastIndexOf('/') + 1);

/** The model in the name of a file, without type and punctuation; empty for `mmproj-model-f16.gguf`. */
function modelIn(path: string): string {
  const words = path
    .slice(folderOf(path).length)
    .replace(PART, '')
    .replace(TYPE, '')
    .toLowerCase()
    .split(/[^\p{L}\p{N}]+/u);
  return words.filter((word) => !['mmproj', 'model', 'ud', 'i1', 'gguf'].includes(word)).join('');
}

export interface NearFiles {
  /** The GGUFs around the model, itself included. */
  readonly paths: readonly string[];
  /** A repository has one model, whatever its files are called. */
  readonly isRepository: boolean;
}

/**
 * The mmproj files of a model, the usual type first. Another model's encoders would give wrong answers, so one that
 * names no model is `unsure` if the folder has several.
 * @param name the model's own, which quantd gives to its outputs
 */
export function findMmprojs(
  named: string,
  name: string,
  { paths, isRepository }: NearFiles,
): { readonly own: readonly string[]; readonly unsure: readonly string[] } {
  const models = [modelIn(named), modelIn(name)];
  const isOwn = (path: string): boolean => models.includes(modelIn(path));
  const rank = (path: string): number => {
    const stated = typeInName(path);
    const at = MMPROJ_TYPES.findIndex((type) => stated?.startsWith(type));
    return at < 0 ? MMPROJ_TYPES.length : at;
  };
  const all = paths.filter((path) => MMPROJ.test(path)).sort((a, b) => rank(a) - rank(b));
  const beside = all.filter((path) => folderOf(path) === folderOf(named));
  const near = beside.length > 0 ? beside : all;
  if (near.some(isOwn)) return { own: near.filter(isOwn), unsure: [] };
  const unnamed = near.filter((path) => modelIn(path) === '');
  const isAlone = listModelFiles(paths).every(isOwn);
  if (isRepository && isAlone) return { own: near, unsure: [] };
  if (unnamed.length > 0 && (isRepository || isAlone)) return { own: unnamed, unsure: [] };
  return { own: [], unsure: isRepository || isAlone ? near : unnamed };
}

/** The last type in a path, in capitals. An earlier one belongs to the model's name, or to a folder. */
export function typeInName(path: string): string | undefined {
  return path.match(TYPE)?.at(-1)?.toUpperCase();
}

/** The models that a tag stands for. @param tag a type, or the end of a file's name */
export function findTagged(paths: readonly string[], tag: string): string[] {
  const models = listModelFiles(paths);
  // Ollama's default tag.
  const wanted = tag === 'latest' ? 'q4_k_m' : tag.toLowerCase().replace(/\.gguf$/, '');
  const findEnding = (end: string): string[] =>
    models.filter((path) => {
      const name = `/${path.replace(PART, '').toLowerCase()}`;
      return ['/', '-', '.', '_'].some((separator) => name.endsWith(`${separator}${end}.gguf`));
    });
  // UD-Q4_K_M is a tag of its own, and stands for Q4_K_M only if there is no plain file.
  const dynamic = findEnding(`ud-${wanted}`);
  const plain = findEnding(wanted).filter((path) => !dynamic.includes(path));
  const inside = models.filter((path) => typeInName(path) === wanted.toUpperCase());
  return [plain, dynamic, inside].find(({ length }) => length > 0) ?? [];
}

/** The pieces of the model with this tag, if it was cut by bytes. */
export function findPieces(paths: readonly string[], tag: string): string[] {
  const joined = (path: string): string => path.replace(PIECE, '.gguf');
  const pieces = paths.filter((path) => PIECE.test(path));
  const tagged = findTagged(pieces.map(joined), tag);
  return pieces.filter((path) => tagged.includes(joined(path))).sort();
}

/** The best model to make other types from; undefined if all have fewer than 8 bits. */
export function findPreciseFile(paths: readonly string[]): string | undefined {
  const models = listModelFiles(paths);
  return PRECISE_TYPES.flatMap((type) => models.filter((path) => typeInName(path) === type))[0];
}

/** `org/name:TYPE` if that tag stands for this file alone, else `org/name/FILE`. */
export function nameInRepository(
  repository: string,
  path: string,
  paths: readonly string[],
): string {
  const type = typeInName(path);
  const [first, second] = type === undefined ? [] : findTagged(paths, type);
  return first === path && second === undefined ? `${repository}:${type}` : `${repository}/${path}`;
}

const LISTED_MAX = 30;

export function joinNames(paths: readonly string[]): string {
  const more = paths.length > LISTED_MAX ? `, and ${paths.length - LISTED_MAX} more` : '';
  return `${paths.slice(0, LISTED_MAX).join(', ')}${more}`;
}
