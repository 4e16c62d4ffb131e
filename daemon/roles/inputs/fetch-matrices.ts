/**
 * Downloads the importance matrices that a request names on a hub.
 *
 *   request + ports ──▶ fetchMatrices ──▶ the same, with an `openFile` that finds them
 *
 * They stay in memory: a repository can be open only once, and SOURCE may be in the same one.
 */

import { FaultError } from '../../../proto/fault.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type { HubAccess, RunRequest } from '../../../proto/requests/requests.ts';
import { importanceFaults } from '../../core/importance/faults.ts';
import type { Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { Progress } from '../shared/progress.ts';
import { fileIn, readBytes } from './read-file.ts';
import type { OpenFile } from './read-given-file.ts';

interface FetchPorts {
  readonly openFile: OpenFile;
  readonly openSource: (
    source: string,
    options: { hub?: HubAccess; keepSource?: boolean; signal: AbortSignal },
  ) => Promise<Source>;
}

interface Named {
  readonly path: string;
  readonly given: string;
}

// The largest published matrices are half this size.
const BYTES_MAX = 2 ** 31 - 1;

/** @throws FaultError QD-25xx, QD-4301 */
export async function fetchMatrices(
  request: RunRequest,
  ports: FetchPorts,
  progress: Progress,
  signal: AbortSignal,
): Promise<{ request: RunRequest; openFile: OpenFile }> {
  if (request.kind !== 'quantize' && request.kind !== 'release' && request.kind !== 'imatrix') {
    return { request, openFile: ports.openFile };
  }
  const { hub, keepSource } = request;
  const fetched = new Map<string, Uint8Array>();
  const fetch = async ({ path, given }: Named): Promise<Named> => {
    if (!path.startsWith(HUB_PREFIX)) return { path, given };
    const source = await ports.openSource(path, { hub, keepSource, signal });
    try {
      const { remote, named } = source;
      assert(remote !== undefined, 'a hub name opens a repository');
      const entry = (await source.list()).find(({ file }) => file === named);
      if (entry === undefined || entry.bytes > BYTES_MAX) {
        const why = entry
          ? 'an imatrix on a hub must not exceed 2 GiB'
          : 'it is a whole repository';
        throw new FaultError(importanceFaults.fileMissing, { file: given, why });
      }
      const { file, bytes } = entry;
      progress.begin('fetch', await remote.missingBytes([file]));
      await remote.fetch([file], (more) => progress.add(more), signal);
      // It ends with the name of the file, as a path does.
      const key = `${HUB_PREFIX}${remote.repository}@${remote.commit}/${file}`;
      fetched.set(key, await readBytes(fileIn(source, file, bytes, signal), 0, bytes));
      return { path: key, given };
    } finally {
      await source.remote?.forget(true);
      await source.close();
    }
  };
  const openFile: OpenFile = async (path) => {
    const content = fetched.get(path);
    if (content === undefined) return await ports.openFile(path);
    return {
      bytes: content.length,
      read: async (offset, into) => {
        assert(offset + into.length <= content.length, 'a read ends within the file');
        into.set(content.subarray(offset, offset + into.length));
      },
      close: async () => undefined,
    };
  };
  if (request.kind !== 'imatrix') {
    const imatrix = request.imatrix && (await fetch(request.imatrix));
    return { request: imatrix ? { ...request, imatrix } : request, openFile };
  }
  const inFiles: Named[] = [];
  for (const file of request.inFiles) inFiles.push(await fetch(file));
  return { request: { ...request, inFiles }, openFile };
}
