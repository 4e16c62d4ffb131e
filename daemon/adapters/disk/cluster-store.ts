/**
 * Stores this machine's key and cluster state in the data directory.
 *
 *   identity    32 bytes, the seed of its Ed25519 key; made once
 *   cluster     JSON, see proto/formats/cluster-file.ts
 *   peer-port   the port that it used last, so that its address stays the same
 *
 * Only their owner can read them. Each is replaced as a whole: after a crash it is the old or the new one.
 */

import { randomBytes } from 'node:crypto';
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { exitCodes, FaultError, type FaultKind, inArea, reasonOf } from '../../../proto/fault.ts';
import { inTerminal } from '../../../proto/remedy.ts';
import { codeOf } from '../../../proto/system-faults.ts';
import type { ClusterStore, Identity } from '../../ports/index.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { identityOf, SEED_BYTES } from './cryptography.ts';
import { replaceFile } from './whole-file.ts';

// Enough for thousands of members; quantd never writes a larger file.
const CLUSTER_BYTES_MAX = 32 * 1024 * 1024;
const PORT_CHARACTERS_MAX = 16;

/** This machine's key; a new one if there is none. */
export async function loadIdentity(directory: string): Promise<Identity> {
  const path = join(directory, 'identity');
  const seed = await readAtMost(path, SEED_BYTES, clusterStoreFaults.badIdentity);
  if (seed !== undefined && seed.length !== SEED_BYTES) {
    const why = `it has ${seed.length} bytes instead of ${SEED_BYTES}`;
    throw new FaultError(clusterStoreFaults.badIdentity, { file: path, why });
  }
  if (seed !== undefined) return identityOf(seed);
  const made = randomBytes(SEED_BYTES);
  await keep(path, made);
  return identityOf(made);
}

/** Renames both to `.former`, in case no other machine has this identity. */
export async function setIdentityAside(directory: string): Promise<void> {
  for (const name of ['cluster', 'identity']) {
    const path = join(directory, name);
    await rename(path, `${path}.former`).catch((error: unknown) => {
      if (codeOf(error) === 'ENOENT') return;
      throw fault(clusterStoreFaults.cannotKeep, path, error);
    });
  }
  await system.syncDirectory(directory);
}

export function openClusterStore(directory: string): ClusterStore {
  const path = join(directory, 'cluster');
  return {
    read: async () => {
      const bytes = await readAtMost(path, CLUSTER_BYTES_MAX, clusterStoreFaults.notReadable);
      if (bytes === undefined) return undefined;
      try {
        return JSON.parse(bytes.toString('utf8')) as unknown;
      } catch (error) {
        const why = reasonOf(error);
        throw new FaultError(clusterStoreFaults.notReadable, { file: path, why });
      }
    },
    write: (value) => keep(path, Buffer.from(`${JSON.stringify(value, undefined, 1)}\n`)),
    remove: async () => {
      await rm(path, { force: true }).catch((error: unknown) => {
        throw fault(clusterStoreFaults.cannotKeep, path, error);
      });
      await system.syncDirectory(directory);
    },
  };
}

/** 0 if none is stored. */
export async function readPeerPort(directory: string): Promise<number> {
  const path = join(directory, 'peer-port');
  const bytes = await readAtMost(path, PORT_CHARACTERS_MAX, clusterStoreFaults.notReadable).catch(
    () => undefined,
  );
  const text = bytes?.toString('latin1').trim() ?? '';
  const port = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  return port <= 65_535 ? port : 0;
}

export async function writePeerPort(directory: string, port: number): Promise<void> {
  await keep(join(directory, 'peer-port'), Buffer.from(`${port}\n`));
}

async function readAtMost(
  path: string,
  bytesMax: number,
  kind: FaultKind,
): Promise<Buffer | undefined> {
  try {
    const { size } = await stat(path);
    if (size <= bytesMax) return await readFile(path);
    throw new FaultError(kind, { file: path, why: `it has ${size} bytes` });
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw fault(kind, path, error);
  }
}

async function keep(path: string, bytes: Uint8Array): Promise<void> {
  try {
    await replaceFile(path, bytes, { mode: 0o600 });
  } catch (error) {
    throw fault(clusterStoreFaults.cannotKeep, path, error);
  }
}

function fault(kind: FaultKind, file: string, error: unknown): FaultError {
  if (error instanceof FaultError) return error;
  const why = reasonOf(error);
  return new FaultError(kind, { file, why }, { cause: error });
}

// Faults of the files that store the cluster.

const clusterStoreFaults = inArea('cluster', {
  badIdentity: {
    code: 'QD-8251',
    exit: exitCodes.environment,
    what: 'the key file of this machine is damaged',
    remedies: [
      inTerminal('restore it from a copy, or move it away and join again: quantd join TOKEN'),
    ],
  },
  cannotKeep: {
    code: 'QD-8252',
    exit: exitCodes.environment,
    what: 'the cluster state cannot be written to the data directory',
    remedies: [
      inTerminal('free some space and check who owns the directory: quantd status shows its path'),
    ],
  },
  notReadable: {
    code: 'QD-8253',
    exit: exitCodes.environment,
    what: 'the cluster state file cannot be read',
    remedies: [
      inTerminal('restore it from a copy, or move it away and join again: quantd join TOKEN'),
    ],
  },
});
