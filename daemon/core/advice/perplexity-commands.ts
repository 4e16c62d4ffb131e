/** The commands with which llama.cpp measures files that quantd cannot score. */

/** Stands for a source that the reader does not have as a file. */
export const SOURCE_PLACEHOLDER = 'SOURCE.gguf';

/** @param source and `files` are quoted for the reader's shell */
export function perplexityCommands(source: string, files: readonly string[]): string[] {
  const base = '--kl-divergence-base base.kld';
  return [
    `llama-perplexity -m ${source} -f text.txt --chunks 8 ${base}`,
    ...files.map((file) => `llama-perplexity -m ${file} ${base} --kl-divergence`),
  ];
}
