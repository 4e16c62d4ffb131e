/** What the dashboard remembers in the data directory. A browser's storage would be lost with each new port. */

import * as z from 'zod';
import { type PageMemoryChange, pageForgotten, pageMemory } from '../../../proto/page/requests.ts';
import type { DurableFiles } from '../../ports/index.ts';

const FILE = 'page-settings';
// This equals the number of runs that the data directory keeps.
const DISMISSED_MAX = 100;

// A run can have several results.
const FORGOTTEN_MAX = 2000;

const settings = z.object({
  memory: pageMemory.default({}),
  /** The failures that the user has seen. A resumed run keeps its number, and may fail again. */
  dismissed: z.array(z.object({ run: z.number(), since: z.string() })).default([]),
  /** The results that the user has removed from the list. */
  forgotten: z.array(pageForgotten).default([]),
});
type Settings = z.infer<typeof settings>;

export class PageSettings {
  readonly #files: DurableFiles;
  #current: Promise<Settings> | undefined;

  constructor(files: DurableFiles) {
    this.#files = files;
  }

  /** A file that cannot be read counts as empty. */
  read(): Promise<Settings> {
    this.#current ??= this.#files
      .read(FILE)
      .then((bytes) => settings.parse(JSON.parse(Buffer.from(bytes ?? []).toString())))
      .catch(() => settings.parse({}));
    return this.#current;
  }

  async changeMemory(change: PageMemoryChange): Promise<void> {
    await this.#change((old) => {
      const kept = Object.entries({ ...old.memory, ...change }).filter(([, size]) => size !== null);
      return { ...old, memory: pageMemory.parse(Object.fromEntries(kept)) };
    });
  }

  async dismiss({ run, since }: Settings['dismissed'][number]): Promise<void> {
    await this.#change((old) => ({
      ...old,
      dismissed: [...old.dismissed, { run, since }].slice(-DISMISSED_MAX),
    }));
  }

  async forget(result: Settings['forgotten'][number]): Promise<void> {
    await this.#change((old) => ({
      ...old,
      forgotten: [...old.forgotten, result].slice(-FORGOTTEN_MAX),
    }));
  }

  #change(change: (old: Settings) => Settings): Promise<Settings> {
    this.#current = this.read().then(async (old) => {
      const next = change(old);
      // On a full disk, the change still holds until the daemon stops.
      await this.#files.write(FILE, Buffer.from(JSON.stringify(next))).catch(() => undefined);
      return next;
    });
    return this.#current;
  }
}
