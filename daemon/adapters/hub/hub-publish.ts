/**
 * Uploads files to a repository on a hub, in one commit.
 *
 *   org/name, access ──▶ openPublishTarget ──▶ PublishTarget (ports/publish.ts)
 *
 * The library creates the repository, asks which files go to the storage (LFS), sends those that the storage
 * lacks, and makes the commit. Its requests pass through hub-transport.ts, which retries, and gives the token
 * to the hub alone. large-upload.ts sends files of other machines to the storage, for the same commit.
 */

import { setMaxListeners } from 'node:events';
import { FaultError } from '../../../proto/fault.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { PublishedFile, PublishedState, PublishTarget, SentFile } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { blobName } from './blob-name.ts';
import { DiskBlob } from './disk-blob.ts';
import { hubFaults } from './hub-faults.ts';
import type { HubTransport } from './hub-transport.ts';
import { uploadLarge } from './large-upload.ts';
import { transportOf } from './open-hub.ts';
import { openPublished } from './open-repository.ts';

type SendOptions = Parameters<PublishTarget['send']>[1];

// The library only checks that there is a token; the transport adds the real one, or none.
const TOKEN_PLACEHOLDER = 'hf_';

/** @throws FaultError QD-2501, QD-2517, QD-2518 */
export function openPublishTarget(repository: string, access: HubAccess): PublishTarget {
  const name = parseHubName(repository);
  if (name === undefined || name.revision !== undefined || name.file !== undefined) {
    throw new FaultError(hubFaults.badName, {
      why: JSON.stringify(repository),
      hint: 'write --repo org/name',
    });
  }
  return new HubTarget(transportOf(name.repository, access));
}

class HubTarget implements PublishTarget {
  readonly #transport: HubTransport;

  constructor(transport: HubTransport) {
    this.#transport = transport;
  }

  get hubUrl(): string {
    return this.#transport.hubUrl;
  }

  get repository(): string {
    return this.#transport.repository;
  }

  async list(signal: AbortSignal): Promise<PublishedState | undefined> {
    try {
      return await openPublished(this.#transport, signal);
    } catch (error) {
      const isMissing = error instanceof FaultError && error.kind === hubFaults.repositoryMissing;
      if (isMissing) return undefined;
      throw error;
    }
  }

  async create(isPrivate: boolean): Promise<void> {
    const { createRepo } = await import('@huggingface/hub');
    await this.#asked(() =>
      createRepo({
        repo: this.#repo,
        ...(isPrivate ? { visibility: 'private' } : {}),
        accessToken: TOKEN_PLACEHOLDER,
        hubUrl: this.hubUrl,
        fetch: this.#transport.fetch,
      }),
    );
  }

  async isSame(listed: PublishedFile, sent: SentFile, signal: AbortSignal): Promise<boolean> {
    if (listed.bytes !== sent.bytes) return false;
    if (listed.sha256 !== undefined) return listed.sha256 === sent.sha256;
    // Files of other machines always go to the storage, so nobody computes git's object id for them.
    if (sent.machine !== undefined) return false;
    const content = blobOf(sent, signal);
    return (await blobName(sent.bytes, content.stream(), listed.blob)) === listed.blob;
  }

  async send(
    files: readonly SentFile[],
    { title, deleted, onBytes, signal }: SendOptions,
  ): Promise<{ commit: string; url: string }> {
    const { commit } = await import('@huggingface/hub');
    const far = files.filter(({ machine }) => machine !== undefined);
    const near = files.filter(({ machine }) => machine === undefined);
    if (far.length > 0) await uploadLarge(far, { transport: this.#transport, onBytes, signal });
    const made = await this.#asked(() =>
      commit({
        repo: this.#repo,
        operations: [
          ...near.map((sent) => ({
            operation: 'addOrUpdate' as const,
            path: sent.file,
            content: blobOf(sent, signal),
          })),
          ...deleted.map((path) => ({ operation: 'delete' as const, path })),
        ],
        title,
        hubUrl: this.hubUrl,
        fetch: (input, init) => {
          // The library sends many parts at once, all with one signal.
          if (init?.signal) setMaxListeners(0, init.signal);
          return this.#transport.upload(input, this.#joined(input, init, far), onBytes);
        },
        abortSignal: signal,
        // The hub's chunk protocol needs WebAssembly; the storage accepts whole files too.
        useXet: false,
      }),
    );
    if (made === undefined) throw new FaultError(hubFaults.unexpectedReply, { why: 'no commit' });
    return { commit: made.commit.oid, url: made.commit.url };
  }

  /** The request; a commit also gets the files that large-upload.ts has sent. */
  #joined(
    input: Parameters<typeof fetch>[0],
    init: RequestInit | undefined,
    far: readonly SentFile[],
  ): RequestInit | undefined {
    const commit = `${this.hubUrl}/api/models/${this.#transport.repository}/commit/`;
    if (far.length === 0 || !String(input).startsWith(commit)) return init;
    assert(typeof init?.body === 'string', 'a commit is made of lines');
    const lines = far.map(({ file, bytes, sha256 }) => {
      const value = { path: file, algo: 'sha256', size: bytes, oid: sha256 };
      return JSON.stringify({ key: 'lfsFile', value });
    });
    return { ...init, body: [init.body, ...lines].join('\n') };
  }

  get #repo(): { type: 'model'; name: string } {
    return { type: 'model', name: this.#transport.repository };
  }

  /** Errors of the library count as faults of the hub; faults and aborts pass unchanged. */
  async #asked<Result>(work: () => Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof Error) || error instanceof FaultError) throw error;
      if (error.name === 'AbortError') throw error;
      const why = error.message.slice(0, 300);
      throw new FaultError(hubFaults.unexpectedReply, { why }, { cause: error });
    }
  }
}

function blobOf({ bytes, read }: SentFile, signal: AbortSignal): DiskBlob {
  return new DiskBlob((at, into) => read(at, into, signal), [0, bytes]);
}
