/**
 * Kept files: small files that outlive the processes of a machine, as adapters/disk/durable-files.ts has them.
 *
 *   Map that belongs to the machine ──▶ keptFiles ──▶ DurableFiles
 *
 * Each write is durable when it is said to be, and not at all before.
 */

import type { DurableFiles, DurableFolders } from '../../../daemon/ports/index.ts';
import { joinBytes } from '../../../proto/encoding/bytes.ts';
import type { Process } from '../world.ts';

type Step = <T>(what: string, work: () => T) => Promise<T>;

/** Each takes a while. */
export const stepOf =
  (process: Process, name: string, mostMs: number): Step =>
  (what, work) =>
    process.later(process.world.rng.skewed(0, mostMs), `${name}: ${what}`, work);

const atOnce: Step = async (_, work) => work();

export function keptFiles(files: Map<string, Uint8Array>, step: Step = atOnce): DurableFiles {
  return {
    list: () => step('list', () => [...files.keys()]),
    read: (name) => step('read', () => files.get(name)?.slice()),
    write: (name, ...parts) => {
      const copy = joinBytes(parts);
      return step('write', () => void files.set(name, copy));
    },
    remove: (name) => step('remove', () => void files.delete(name)),
    drop: () => step('drop', () => files.clear()),
  };
}

/** What the coordinator's data directory holds of measurements, over all its lives. */
export class KeptMeasurements {
  readonly #kept = new Map<string, Map<string, Uint8Array>>();

  /** @param path as `openFor` gives it */
  fileAt(path: string): Uint8Array | undefined {
    const [id = '', name = ''] = path.split('/');
    return this.#kept.get(id)?.get(name);
  }

  openFor(process: Process): DurableFolders {
    const step = stepOf(process, 'sums', 30);
    return {
      open: async (id) => {
        const files = this.#kept.get(id) ?? new Map<string, Uint8Array>();
        this.#kept.set(id, files);
        return keptFiles(files, step);
      },
      list: async () => [...this.#kept.keys()],
      readInto: (id, name, ...parts) =>
        step('read', () => {
          let rest = this.#kept.get(id)?.get(name);
          for (const part of parts) {
            if (rest === undefined || rest.length < part.length)
              throw new Error(`${name} is missing or short`);
            part.set(rest.subarray(0, part.length));
            rest = rest.subarray(part.length);
          }
        }),
      path: (id, name) => `${id}/${name}`,
    };
  }
}
