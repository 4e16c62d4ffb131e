/**
 * Uploads one file to a hub's storage, whole or in parts.
 *
 *   stored record, or new addresses ──▶ PUT the missing parts ──▶ join them
 *                        ▲                    │ refused
 *                        └────────────────────┘
 *
 * New addresses begin a new upload, so they are requested only when the old ones are of no use.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { SentFile } from '../../../ports/index.ts';
import { mapConcurrently } from '../../../util/concurrently.ts';
import type { Read } from '../connection/disk-blob.ts';
import { hubFaults } from '../hub-faults.ts';
import { Passing, StorageRefusal } from '../hub-replies.ts';
import type { HubTransport } from '../hub-transport.ts';
import { CheckedReader } from './checked-reader.ts';
import { LFS_HEADERS, requestUploads, unexpected } from './lfs-batch.ts';
import { CONNECTIONS_MAX, type Put, type Uplink } from './uplink.ts';
import type { UploadRecords, UploadState } from './upload-records.ts';

export interface UploadContext {
  readonly transport: HubTransport;
  readonly uplink: Uplink;
  readonly records: UploadRecords;
  /** Reports bytes that the hub already has. The count is negative if the hub has discarded a partial upload. */
  readonly onSkipped: (bytes: number) => void;
  readonly notify: (text: string) => void;
  readonly signal: AbortSignal;
}

// A storage sometimes refuses valid addresses for a while, and new ones would cost the parts that have arrived.
const REFUSALS_MAX = 8;
// A storage may close the connection instead of saying that an address has expired.
const LIFETIME_MS = 24 * 3_600_000;
// A file that takes longer than its addresses last would be sent forever.
const RESTARTS_MAX = 1;

/** The addresses of an upload are of no more use. */
class StaleUpload extends Error {
  readonly reason: Passing;

  constructor(reason: Passing) {
    super(reason.message);
    this.reason = reason;
  }
}

export class FileUpload {
  readonly #file: SentFile;
  readonly #context: UploadContext;
  /** The bytes of the current upload that have arrived. */
  #arrivedBytes = 0;
  #restarts = 0;

  constructor(file: SentFile, context: UploadContext) {
    this.#file = file;
    this.#context = context;
  }

  /** @throws FaultError of the hub, or an error of reading */
  async send(): Promise<void> {
    const { transport, records, signal } = this.#context;
    const stored = await records.read(this.#file);
    if (stored === undefined || !(await this.#resume(stored))) {
      await transport.persist((furthered) => this.#begin(furthered), signal);
    }
    await records.remove(this.#file);
  }

  /** @returns false if the upload has expired */
  async #resume(state: UploadState): Promise<boolean> {
    try {
      await this.#sendParts(state, () => undefined);
      return true;
    } catch (error) {
      if (!(error instanceof StaleUpload)) throw error;
      this.#discard(error);
      return false;
    }
  }

  /** One attempt with new addresses. */
  async #begin(furthered: () => void): Promise<void> {
    const { transport, uplink, records, onSkipped, signal } = this.#context;
    const file = this.#file;
    const upload = (await requestUploads(transport, [file], signal)).get(file);
    if (upload === undefined) return onSkipped(file.bytes);
    if (upload.kind === 'whole') {
      const { checked, read } = this.#openReader();
      await uplink.put({ ...upload, start: 0, end: file.bytes }, read, signal);
      checked?.accept(file.bytes);
      return;
    }
    const state: UploadState = { upload, startedMs: Date.now(), sent: new Map() };
    await records.begin(file, state);
    try {
      await this.#sendParts(state, furthered);
    } catch (error) {
      if (!(error instanceof StaleUpload)) throw error;
      if (state.sent.size > 0 && ++this.#restarts > RESTARTS_MAX) throw this.#lastFault(error);
      this.#discard(error);
      throw error.reason;
    }
  }

  #discard({ reason }: StaleUpload): void {
    if (this.#arrivedBytes === 0) return;
    const { why } = reason.fault.detail;
    this.#context.notify(`${this.#file.file} is uploaded again from its start (${why})`);
    this.#context.onSkipped(-this.#arrivedBytes);
    this.#arrivedBytes = 0;
  }

  #lastFault({ reason }: StaleUpload): FaultError {
    if (!(reason instanceof StorageRefusal && reason.isExpired)) return reason.fault;
    return new FaultError(hubFaults.uploadExpired, { file: this.#file.file });
  }

  #openReader(): { checked: CheckedReader | undefined; read: Read } {
    const [file, { signal }] = [this.#file, this.#context];
    const checked = file.machine === undefined ? undefined : new CheckedReader(file, signal);
    return { checked, read: checked?.read ?? ((offset, into) => file.read(offset, into, signal)) };
  }

  /** @throws StaleUpload */
  async #sendParts(state: UploadState, onPart: () => void): Promise<void> {
    const { records, onSkipped } = this.#context;
    const { partBytes, parts } = state.upload;
    const { checked, read } = this.#openReader();
    const failed = new AbortController();
    const signal = AbortSignal.any([this.#context.signal, failed.signal]);
    const sendPart = async (partNumber: number, put: Put): Promise<void> => {
      const earlier = state.sent.get(partNumber);
      if (
        earlier !== undefined &&
        (!checked || (await checked.skip(put.end, earlier.prefixDigest)))
      ) {
        onSkipped(put.end - put.start);
        this.#arrivedBytes += put.end - put.start;
        return;
      }
      const etag = (await this.#putPart(state, put, read, signal)).headers.get('etag');
      if (etag === null) throw unexpected(this.#file, 'a part without an ETag');
      this.#arrivedBytes += put.end - put.start;
      state.sent.set(partNumber, { partNumber, etag, prefixDigest: checked?.accept(put.end) });
      await records.writeParts(this.#file, state);
      onPart();
    };
    await mapConcurrently(parts, checked ? 1 : CONNECTIONS_MAX, async ({ number, url }, index) => {
      if (signal.aborted) return;
      const start = index * partBytes;
      const end = Math.min(start + partBytes, this.#file.bytes);
      await sendPart(number, { url, start, end }).catch((error: unknown) => failed.abort(error));
    });
    signal.throwIfAborted();
    await this.#complete(state);
  }

  #putPart(state: UploadState, put: Put, read: Read, signal: AbortSignal): Promise<Response> {
    const { transport, uplink } = this.#context;
    let refusals = 0;
    return transport.persist(async () => {
      try {
        return await uplink.put(put, read, signal);
      } catch (error) {
        if (!(error instanceof Passing)) throw error;
        const isRefused =
          error instanceof StorageRefusal &&
          (error.isExpired || state.sent.size === 0 || ++refusals >= REFUSALS_MAX);
        const isOld = Date.now() - state.startedMs > LIFETIME_MS;
        throw isRefused || isOld ? new StaleUpload(error) : error;
      }
    }, signal);
  }

  /** The hub also refuses parts that it has joined already, which the next batch request shows. */
  async #complete({ upload, sent }: UploadState): Promise<void> {
    const { transport, signal } = this.#context;
    const parts = upload.parts.map(({ number }) => ({
      partNumber: number,
      etag: sent.get(number)?.etag,
    }));
    const body = JSON.stringify({ oid: this.#file.sha256, parts });
    try {
      await transport.sendWhole(upload.completionUrl, {
        method: 'POST',
        headers: LFS_HEADERS,
        body,
        signal,
      });
    } catch (error) {
      const isRefused =
        error instanceof FaultError &&
        error.kind !== hubFaults.unreachable &&
        error.kind !== hubFaults.busy;
      throw isRefused && !signal.aborted ? new StaleUpload(new Passing(error)) : error;
    }
  }
}
