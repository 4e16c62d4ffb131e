/**
 * Finds the tokenizer of a repository that has it in a folder.
 *
 * Qwen4's top has only the files for its publisher's own code. The usual ones are in tokenizer-compat/.
 */

import { isTemplateFile } from './chat-templates.ts';

export const COMPAT_FOLDER = 'tokenizer-compat/';

const VOCABULARY_FILE =
  /^(?:(?:tokenizer|tokenizer_config|special_tokens_map|added_tokens|vocab|tekken)\.json|merges\.txt|(?:tokenizer|tiktoken)\.model)$/;

const isTemplate = (file: string): boolean => isTemplateFile(file) || file === 'chat_template.json';

/** The paths in that folder that are read; none if the top has a tokenizer.json, or the folder has none. */
export function compatFilesOf(paths: readonly string[]): string[] {
  if (paths.includes('tokenizer.json') || !paths.includes(`${COMPAT_FOLDER}tokenizer.json`))
    return [];
  return paths.filter((path) => {
    const name = path.slice(COMPAT_FOLDER.length);
    return path.startsWith(COMPAT_FOLDER) && (VOCABULARY_FILE.test(name) || isTemplate(name));
  });
}

/** The path of each file, by the name that it would have if the folder's tokenizer replaced the one at the top. */
export function placeTokenizer(paths: readonly string[]): Map<string, string> {
  const moved = compatFilesOf(paths).map(
    (path) => [path.slice(COMPAT_FOLDER.length), path] as const,
  );
  const hasTemplate = moved.some(([name]) => isTemplate(name));
  const isReplaced = (path: string): boolean =>
    path.startsWith(COMPAT_FOLDER) ||
    VOCABULARY_FILE.test(path) ||
    (hasTemplate && isTemplate(path));
  const kept = moved.length === 0 ? paths : paths.filter((path) => !isReplaced(path));
  return new Map([...kept.map((path) => [path, path] as const), ...moved]);
}

/** Somebody who has put a template at the top expects it to be used. */
export function ignoredTemplateNotices(paths: readonly string[]): string[] {
  const placed = placeTokenizer(paths);
  return paths
    .filter((path) => isTemplate(path) && placed.get(path) !== path)
    .map(
      (path) =>
        `${path} is ignored, since the tokenizer and its chat template are in ${COMPAT_FOLDER}: to use it, pass it with --chat-template`,
    );
}
