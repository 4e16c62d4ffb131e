/**
 * The Hugging Face Hub labels a GGUF by the last type in its name and at most one suffix, and its download
 * commands for llama.cpp and Ollama name only that label.
 */

const LABEL = /(?:Q[345]_K_[SML]|[IT]?Q\d_(?:[01KSM]|X?XS|NL)|B?F16|F32|MXFP4_MOE)(?:_[A-Z]+)?/g;

export function hubLabel(name: string): string | undefined {
  return name.toUpperCase().match(LABEL)?.at(-1);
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
