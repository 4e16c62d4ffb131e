/**
 * Fake hub: a repository with the files of the made-up model, and what machines fetch of it.
 *
 *   files, failures ──▶ FakeHub ──▶ readers by ranges, remote files; a flipped bit now and then
 *
 * What comes as a whole is verified by the real adapter, and right. A range that one machine fetches
 * by itself may have a wrong bit until all is calm: the roles have to find it.
 */

import type { RemoteFiles } from '../../../daemon/ports/index.ts';
import type { OriginReader, PieceHasher } from '../../../daemon/roles/proof/origin-pieces.ts';
import { assert } from '../../../daemon/util/assert.ts';
import type { SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import { hashInPieces } from '../../support/hub/chain-hash.ts';
import type { Process, World } from '../world.ts';
import { unsupported } from './coordinator-files.ts';
import type { FragmentDisk } from './fragment-store.ts';

export const ORIGIN: SourceOrigin = {
  hubUrl: 'http://hub',
  repository: 'org/world',
  commit: 'ab'.repeat(20),
};

interface HubTrouble {
  /** The share of ranges that come with a wrong bit. */
  readonly flips: number;
  readonly calmFromMs: number;
}

export class FakeHub {
  readonly #world: World;
  readonly #files: ReadonlyMap<string, Uint8Array>;
  readonly #trouble: HubTrouble;
  /** The coordinator has fetched all of it, with no machine to share it with. */
  #isHere = false;

  constructor(world: World, files: ReadonlyMap<string, Uint8Array>, trouble: HubTrouble) {
    this.#world = world;
    this.#files = files;
    this.#trouble = trouble;
  }

  reader(process: Process): OriginReader {
    const { rng } = this.#world;
    return {
      read: async ({ file }, offset, into, signal) => {
        signal?.throwIfAborted();
        this.#world.tell(() => `${process.name} downloads from the hub`);
        await process.later(rng.skewed(1, 60), `fetch ${file}`, () => {
          const bytes = this.#files.get(file)?.subarray(offset, offset + into.length);
          assert(bytes?.length === into.length, `${file} has what is fetched`);
          into.set(bytes);
          if (this.#world.nowMs >= this.#trouble.calmFromMs) return;
          if (!rng.chance(this.#trouble.flips)) return;
          const at = rng.between(0, into.length - 1);
          into[at] = (into[at] ?? 0) ^ 1;
        });
      },
    };
  }

  remote(process: Process): RemoteFiles {
    const reader = this.reader(process);
    return {
      ...downloadedRemote,
      missingBytes: async () => (this.#isHere ? 0 : 1),
      fetch: () =>
        process.later(100, 'fetch all', () => {
          this.#isHere = true;
        }),
      readUnverified: (file, offset, into, signal) =>
        reader.read({ file, fileDigest: '' }, offset, into, signal),
    };
  }
}

/** A repository whose files are all on the coordinator's disk. */
export const downloadedRemote: RemoteFiles = {
  ...ORIGIN,
  missingBytes: async () => 0,
  cachedBytes: async () => 0,
  fetch: async () => undefined,
  forget: async () => undefined,
  read: unsupported,
  readUnverified: unsupported,
};

/** Hashes what lies in the store of a machine. */
export function fakeHasher(process: Process, { runs }: FragmentDisk): PieceHasher['sha256Pieces'] {
  return ({ path, pieces, chain }) =>
    process.later(1, 'sha256 pieces', () => {
      const [run = '', key = ''] = path.split('/');
      const bytes = runs.get(run)?.get(key);
      const length = pieces.reduce((sum, size) => sum + size, 0);
      if (bytes?.length !== length) throw new Error('ENOENT');
      assert(chain !== undefined, 'a chain goes on from a state');
      return hashInPieces(chain, bytes, pieces);
    });
}
