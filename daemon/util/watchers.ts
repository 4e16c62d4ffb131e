/** The functions to call when something has changed. */

export class Watchers {
  readonly #all = new Set<{ readonly onChange: () => void }>();

  /** @returns a function that stops watching */
  add(onChange: () => void): () => void {
    const watcher = { onChange };
    this.#all.add(watcher);
    return () => this.#all.delete(watcher);
  }

  notify(): void {
    for (const watcher of [...this.#all]) if (this.#all.has(watcher)) watcher.onChange();
  }
}
