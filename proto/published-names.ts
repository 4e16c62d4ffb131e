/** Reads the names that publishers give the GGUFs of a repository: which are models, and of which type. */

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
