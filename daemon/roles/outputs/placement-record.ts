/**
 * Records which machine has each output of a plan, on the coordinator's disk.
 *
 *   PlacementRecord.set ──▶ one small file for each output, by its id ──▶ found by a restarted run
 *
 * Written before the machine is told about the output, so that no output is ever forgotten.
 */

import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import type { PlacedElsewhere } from '../../../proto/reports/held-data.ts';
import type { MappedOutput } from '../../core/plan/assembly-map.ts';
import type { DurableFiles, DurableFolders } from '../../ports/index.ts';

export interface PlacedOn {
  readonly peer: PeerId;
  /** The machine's name, for the user, who may have to start it again. */
  readonly name: string;
  /** The user's directory, for which the output was made, if the record has it. */
  readonly directory?: string;
}

/** Outputs of other plans on a machine: perhaps the same blocks under another header. */
export interface PlacedBefore extends PlacedOn {
  readonly releases: readonly string[];
}

/**
 * The records of all other plans for the same directory, by machine. Outputs for other directories
 * stay as they are.
 */
export async function placedBefore(
  placements: Pick<DurableFolders, 'list' | 'open'>,
  release: string,
  directory: string,
): Promise<PlacedBefore[]> {
  const machines = new Map<PeerId, Omit<PlacedOn, 'peer'> & { releases: string[] }>();
  for (const other of (await placements.list()).filter((each) => each !== release)) {
    const files = await placements.open(other);
    const records = await Promise.all((await files.list()).map((name) => files.read(name)));
    const placed = records
      .flatMap((bytes) => (bytes?.length ? [decode(bytes)] : []))
      .filter((on) => (on.directory ?? directory) === directory);
    for (const { peer, ...on } of new Map(placed.map((each) => [each.peer, each])).values()) {
      const known = machines.get(peer) ?? { ...on, releases: [] };
      machines.set(peer, known);
      known.releases.push(other);
    }
  }
  return [...machines].map(([peer, known]) => ({ peer, ...known }));
}

/** Outputs of this machine's runs that other machines have. */
export async function placedElsewhere(
  placements: Pick<DurableFolders, 'list' | 'open'>,
): Promise<PlacedElsewhere[]> {
  const found = new Map<string, PlacedElsewhere>();
  for (const plan of await placements.list()) {
    const files = await placements.open(plan);
    for (const name of await files.list()) {
      const bytes = await files.read(name);
      if (!bytes?.length) continue;
      const { name: machine, directory = '' } = decode(bytes);
      const key = `${machine}\n${directory}`;
      found.set(key, { machine, directory, outputs: (found.get(key)?.outputs ?? 0) + 1 });
    }
  }
  return [...found.values()];
}

function decode(bytes: Uint8Array): PlacedOn {
  // The path is last, since it may contain line breaks.
  const [peer = '', name = '', ...path] = new TextDecoder().decode(bytes).split('\n');
  return { peer, name, directory: path.join('\n') || undefined };
}

/** The name of an empty file, which outlives the output's own record. */
const suspectMark = ({ id }: Pick<MappedOutput, 'id'>): string => id.map((byte) => ~byte).toHex();

export class PlacementRecord {
  readonly #files: DurableFiles;
  readonly #directory: string;

  /** @param directory the user's, for the outputs that are recorded from now on */
  constructor(files: DurableFiles, directory = '') {
    this.#files = files;
    this.#directory = directory;
  }

  async get({ id }: MappedOutput): Promise<PlacedOn | undefined> {
    const bytes = await this.#files.read(id.toHex());
    return bytes === undefined ? undefined : decode(bytes);
  }

  async set({ id }: MappedOutput, { peer, name }: PlacedOn): Promise<void> {
    await this.#files.write(
      id.toHex(),
      new TextEncoder().encode(`${peer}\n${name}\n${this.#directory}`),
    );
  }

  async remove({ id }: Pick<MappedOutput, 'id'>): Promise<void> {
    await this.#files.remove(id.toHex());
  }

  /** Whether another machine's copy may have miscomputed blocks that its journal does not know of. */
  async isSuspect(output: MappedOutput): Promise<boolean> {
    return (await this.#files.read(suspectMark(output))) !== undefined;
  }

  markSuspect(output: Pick<MappedOutput, 'id'>): Promise<void> {
    return this.#files.write(suspectMark(output), new Uint8Array(0));
  }

  clearSuspect(output: MappedOutput): Promise<void> {
    return this.#files.remove(suspectMark(output));
  }

  /** Deletes the record of the plan once no other machine has an output of it. */
  async dropWhereEmpty(): Promise<void> {
    if ((await this.#files.list()).length === 0) await this.#files.drop();
  }
}
