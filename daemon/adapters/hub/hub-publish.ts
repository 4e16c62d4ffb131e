/**
 * Uploads files to a repository on a hub, in one commit.
 *
 *   org/name, access ──▶ openPublishTarget ──▶ PublishTarget (ports/publish.ts)
 *
 * It asks which files go to the storage (LFS), sends those that the storage lacks, and makes the commit.
 * A file that only has a new header goes through Xet, if that works. Read next: large-upload.ts, upload/xet-upload.ts, upload/commit.ts.
 */

import type { CardFinding } from '../../../proto/events/publish-plan.ts';
import { FaultError, isOneOf } from '../../../proto/fault.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { sizeText } from '../../../proto/sizes.ts';
import type { Bandwidth } from '../../ports/bandwidth.ts';
import type {
  PublishedFile,
  PublishedState,
  PublishTarget,
  SendOptions,
  SentFile,
  StageOptions,
  StoredFile,
} from '../../ports/index.ts';
import { openDurableFolders } from '../disk/durable-files.ts';
import { DiskBlob } from './connection/disk-blob.ts';
import { hubFaults } from './hub-faults.ts';
import { computeDigest, digestOf } from './hub-file.ts';
import { withoutToken } from './hub-origin.ts';
import { Outage } from './hub-outage.ts';
import { readInto } from './hub-repository.ts';
import type { HubTransport } from './hub-transport.ts';
import { totalBytes, uploadFiles } from './large-upload.ts';
import { transportOf } from './open-hub.ts';
import { describeRevision, openPublished } from './open-repository.ts';
import { checkCard } from './upload/card-check.ts';
import { findLargeFiles, makeCommit } from './upload/commit.ts';
import { findStored } from './upload/lfs-batch.ts';
import { HubReleaseFile } from './upload/published-file.ts';
import { Uplink } from './upload/uplink.ts';
import { UploadRecords } from './upload/upload-records.ts';
import { uploadAsEdit } from './upload/xet-upload.ts';

type OpenTransport = (repository: string) => HubTransport;

// The library only checks that there is a token; the transport adds the real one, or none.
const TOKEN_PLACEHOLDER = 'hf_';

/**
 * @param directory for the records of unfinished uploads
 * @throws FaultError QD-2501, QD-2517, QD-2518
 */
export function openPublishTarget(
  repository: string,
  access: HubAccess,
  directory: string,
  bandwidth?: Bandwidth,
): PublishTarget {
  const name = parseHubName(repository);
  if (name === undefined || name.revision !== undefined || name.file !== undefined) {
    throw new FaultError(hubFaults.badName, {
      why: JSON.stringify(repository),
      hint: 'write --repo org/name',
    });
  }
  const openAnonymous = (other: string) => transportOf(other, withoutToken(access), bandwidth);
  return new HubTarget(transportOf(name.repository, access, bandwidth), directory, openAnonymous);
}

export class HubTarget implements PublishTarget {
  readonly #transport: HubTransport;
  readonly #records: UploadRecords;
  readonly #openAnonymous: OpenTransport;

  /** @param openAnonymous reaches another repository of the same hub, without a token */
  constructor(transport: HubTransport, directory: string, openAnonymous: OpenTransport) {
    this.#openAnonymous = openAnonymous;
    this.#transport = transport;
    const url = `${transport.hubUrl}/${transport.repository}`;
    this.#records = new UploadRecords(openDurableFolders(directory), url);
  }

  get hubUrl(): string {
    return this.#transport.hubUrl;
  }

  get repository(): string {
    return this.#transport.repository;
  }

  async list(signal: AbortSignal, revision?: string): Promise<PublishedState | undefined> {
    try {
      const { repository, isPrivate } = await openPublished(this.#transport, signal, revision);
      const read = async (name: string): Promise<Uint8Array> => {
        const file = repository.file(name);
        const bytes = new Uint8Array(file.bytes);
        await readInto(repository, file, 0, bytes, signal);
        return bytes;
      };
      const open = (name: string) => new HubReleaseFile(repository, repository.file(name), signal);
      return { commit: repository.commit, files: repository.files, isPrivate, read, open };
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
        visibility: isPrivate ? 'private' : 'public',
        accessToken: TOKEN_PLACEHOLDER,
        hubUrl: this.hubUrl,
        fetch: this.#transport.fetch,
      }),
    );
  }

  /** A lockfile does not name its hub, but no other repository of that name has the commit. */
  async isPublic(repository: string, commit: string, signal: AbortSignal): Promise<boolean> {
    if (parseHubName(repository)?.repository !== repository) return false;
    try {
      const found = await describeRevision(this.#openAnonymous(repository), commit, signal);
      return found.commit === commit && found.isPrivate !== true && !found.isGated;
    } catch (error) {
      const isRefusal =
        error instanceof FaultError &&
        !isOneOf(error.kind, [hubFaults.unreachable, hubFaults.busy]);
      if (isRefusal) return false;
      throw error;
    }
  }

  checkCard(head: string, signal: AbortSignal): Promise<CardFinding[] | undefined> {
    return checkCard(this.#transport, head, signal);
  }

  async isSame(listed: PublishedFile, sent: SentFile, signal: AbortSignal): Promise<boolean> {
    if (listed.bytes !== sent.bytes) return false;
    if (listed.sha256 !== undefined) return listed.sha256 === sent.sha256;
    // Files of other machines always go to the storage, so nobody computes another digest for them.
    if (sent.machine !== undefined) return false;
    const content = new DiskBlob((at, into) => sent.read(at, into, signal), 0, sent.bytes);
    return (await computeDigest(listed, content.stream())) === digestOf(listed);
  }

  findStored(files: readonly StoredFile[], signal: AbortSignal): Promise<Set<string>> {
    return findStored(this.#transport, files, signal);
  }

  stage(files: readonly SentFile[], options: StageOptions): Promise<void> {
    return this.#upload(files, options, () => this.#store(files, 'main', options));
  }

  send(files: readonly SentFile[], options: SendOptions): Promise<{ commit: string; url: string }> {
    const { title, parent, deleted, onBytes, signal } = options;
    return this.#upload(files, options, async () => {
      const large = await findLargeFiles(this.#transport, files, signal);
      await this.#store([...large], parent, options);
      const commit = { title, parent, files, large, deleted };
      const made = await makeCommit(this.#transport, commit, signal);
      onBytes(totalBytes(files) - totalBytes([...large]));
      return made;
    });
  }

  async #store(files: readonly SentFile[], parent: string, options: StageOptions): Promise<void> {
    const transport = this.#transport;
    const whole: SentFile[] = [];
    for (const file of files) {
      const context = { ...options, transport, parent };
      const isSent = file.hasEarlierForm && (await uploadAsEdit(file, context));
      if (!isSent) whole.push(file);
    }
    const uplink = new Uplink(transport, options.onBytes);
    await uploadFiles(whole, { ...options, transport, uplink, records: this.#records });
  }

  /** Runs an upload, which waits for a hub that is down. */
  async #upload<Result>(
    files: readonly SentFile[],
    { notify, signal }: StageOptions,
    work: () => Promise<Result>,
  ): Promise<Result> {
    this.#transport.waitOut(new Outage(notify, signal, 'upload'));
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof FaultError) || error.kind !== hubFaults.storageFull) throw error;
      const why = `${error.detail.why}; this upload takes ${sizeText(totalBytes(files))}`;
      throw new FaultError(error.kind, { ...error.detail, why }, { cause: error });
    }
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
      const why = this.#transport.mask(error.message).replace(/\?\S+/g, '').slice(0, 300);
      throw new FaultError(hubFaults.unexpectedReply, { why }, { cause: error });
    }
  }
}
