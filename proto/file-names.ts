/** Reads the model and the type from the name of an output, and derives its name in Ollama. */

const PART = /-\d{5}-of-\d{5}(?=\.gguf$)/;
const TYPE = /[-.]((?:[IT]?Q\d|B?F\d\d|MXFP4)\w*)$/i;

/** The same for all parts of a split file. */
export const withoutPart = (path: string): string => path.replace(PART, '');

const stemOf = (path: string): string => withoutPart(path).replace(/^.*[/\\]|\.gguf$/g, '');

/** `Model` for `DIR/Model-Q4_K_M-00001-of-00002.gguf`. */
export function modelName(path: string): string {
  return stemOf(path).replace(TYPE, '');
}

/** A name for the model that Ollama accepts. */
export function suggestName(path: string): string {
  const name = modelName(path)
    .toLowerCase()
    .replace(/[^\w.-]+/g, '-');
  return name.replace(/^[.-]+/, '').slice(0, 80) || 'model';
}

/** A tag for Ollama that keeps the files of one model apart. */
export function typeTag(path: string): string {
  return TYPE.exec(stemOf(path))?.[1]?.toLowerCase() ?? 'new';
}

/** Undefined for a name that Ollama accepts. */
export function findOllamaNameProblem(name: string): string | undefined {
  if (/:(local|(.*-)?cloud)$/i.test(name))
    return 'Ollama reserves the tags local, cloud and *-cloud. Choose another tag.';
  if (/^(\w[\w-]{0,79}\/)?\w[\w.-]{0,79}(:\w[\w.-]{0,79})?$/.test(name)) return undefined;
  return 'Use NAME, NAME:TAG or USER/NAME:TAG, each of up to 80 letters, digits, _, - and dots.';
}
