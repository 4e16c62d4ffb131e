/**
 * The Hugging Face Hub labels a GGUF by the last type in its name and at most one suffix, and its download
 * commands for llama.cpp and Ollama name only that label.
 */

import { DEFAULT_TYPE } from '../recipe/best.ts';
import { OLD_DEFAULT_SUFFIX, UNSCALED_SUFFIX } from '../recipe/ftypes.ts';

const LABEL = /(?:Q[345]_K_[SML]|[IT]?Q\d_(?:[01KSM]|X?XS|NL)|B?F16|F32|MXFP4_MOE)(?:_[A-Z]+)?/g;

export function hubLabel(name: string): string | undefined {
  return name.toUpperCase().match(LABEL)?.at(-1);
}

/** @param scaled the names of a release's outputs whose channels are scaled */
export function scaledDefaultWarnings(scaled: readonly string[]): string[] {
  return scaled
    .filter((name) => hubLabel(name) === DEFAULT_TYPE)
    .map((name) => {
      const safe = DEFAULT_TYPE + UNSCALED_SUFFIX;
      const advice = name.endsWith(OLD_DEFAULT_SUFFIX)
        ? `make ${safe} instead; in a finished release: quantd update RELEASE --remove ${name} --add ${safe}`
        : `give it another name in the recipe, and add ${safe}`;
      return `${name} is downloaded as ${DEFAULT_TYPE}, but its channels are scaled, so LoRA adapters of the original give wrong results with it; ${advice}`;
    });
}

/** @param names of a release's outputs, such as Q4_K_M */
export function sharedLabelWarnings(names: readonly string[]): string[] {
  const labels = new Set(names.flatMap((name) => hubLabel(name) ?? []));
  return [...labels].flatMap((label) => {
    const sharing = names.filter((name) => hubLabel(name) === label).sort();
    if (sharing.length < 2) return [];
    return [
      `${sharing.join(' and ')} get the same label on Hugging Face, ${label}, so its download commands may fetch the wrong file; a recipe can give each a name of its own (docs/recipe.md)`,
    ];
  });
}
