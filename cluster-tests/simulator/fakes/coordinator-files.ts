/** Holds the small files of the coordinator's machine, which outlive its processes, and opens its ports to them. */

import type { FinishedFiles, FolderFiles } from '../../../daemon/ports/index.ts';
import type { RunPorts } from '../../../daemon/roles/runs/run-ports.ts';
import { FaultError } from '../../../proto/fault.ts';
import { systemFaults } from '../../../proto/system-faults.ts';
import type { Process } from '../world.ts';
import type { FakeDisk } from './disk.ts';
import { KeptMeasurements, keptFiles, stepOf } from './durable-files.ts';

export const SOURCE = 'source';
export const OUT = 'out';
export const TEXTS = 'texts';

/** All texts have these bytes. The simulated tokenizer ignores them. */
export const TEXT: Uint8Array = new TextEncoder().encode(
  '{"text":"a","kind":"chat","language":"en"}\n',
);

export function unsupported(): never {
  throw new Error('the simulator lacks this port');
}

export class CoordinatorFiles {
  readonly measurements: KeptMeasurements = new KeptMeasurements();
  readonly #placements = new Map<string, Map<string, Uint8Array>>();
  readonly #besideOutputs = new Map<string, Uint8Array>();
  readonly #cache = new Map<string, Uint8Array>();

  /** Without a process, operations take no time. */
  openPlacements(process?: Process): RunPorts['placements'] {
    return {
      list: async () => [...this.#placements.keys()],
      open: async (id) => {
        const files = this.#placements.get(id) ?? new Map();
        this.#placements.set(id, files);
        return keptFiles(files, process && stepOf(process, 'record', 10));
      },
    };
  }

  async openFile(disk: FakeDisk, path: string): ReturnType<RunPorts['openFile']> {
    const bytes = path.startsWith(TEXTS)
      ? TEXT
      : (findOutput(disk, path) ?? this.measurements.fileAt(path));
    if (bytes === undefined) throw new FaultError(systemFaults.gone, { file: path });
    return {
      bytes: bytes.length,
      read: async (offset, into) => into.set(bytes.subarray(offset, offset + into.length)),
      close: async () => undefined,
    };
  }

  openOutputFolder(): FolderFiles {
    return { ...keptFiles(this.#besideOutputs), append: unsupported, allocatedBytes: unsupported };
  }

  /** @param isFull as for the imatrix of the largest models */
  openCache(isFull: boolean): FinishedFiles {
    return {
      find: async (name) => {
        const bytes = this.#cache.get(name)?.slice();
        return bytes && { bytes, writtenAt: new Date(0) };
      },
      keep: async (name, bytes) => {
        // An empty file stands for a deleted one.
        if (isFull && bytes.length > 0) throw new RangeError('the cache is too small');
        this.#cache.set(name, bytes.slice());
      },
    };
  }
}

export function findOutput(disk: FakeDisk, path: string): Uint8Array | undefined {
  return disk.outputs.entries.get(path.replace(`${OUT}/`, ''))?.bytes;
}
