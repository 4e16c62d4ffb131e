/**
 * Uploads a file whose tensors the hub has already, with the hub's own Xet client, which sends only new chunks.
 *
 *   local file ──▶ chunks that the storage lacks        new header ──▶ an edit of the file on the hub
 *
 * The library uploads only as part of a commit. It is stopped before that, since a release is one commit (commit.ts).
 */

import type { CommitOperation } from '@huggingface/hub';
import { FaultError } from '../../../../proto/fault.ts';
import type { SentFile } from '../../../ports/index.ts';
import { DiskBlob } from '../connection/disk-blob.ts';
import { Silence } from '../connection/silence.ts';
import { hubFaults } from '../hub-faults.ts';
import type { UploadContext } from './file-upload.ts';
import { offersXet } from './lfs-batch.ts';

interface XetContext extends Pick<UploadContext, 'transport' | 'onSkipped' | 'signal'> {
  /** The commit that has the earlier form. */
  readonly parent: string;
  readonly onBytes: (bytes: number) => void;
}

// The library handles these itself: an unknown chunk, or an expired address.
const STORAGE_ANSWERS = [400, 401, 403, 404, 416, 501];
const CHUNK_BYTES_MAX: number = 128 * 1024;
// A xorb has up to 64 MiB, and its ranges may come with multipart headers.
const XORB_REPLY_BYTES_MAX: number = 80 * 1024 * 1024;
// Nothing shows the progress of a request's body, so it gets the time that a very slow line needs.
const SLOW_BYTES_PER_MS = 20;
const ANSWER_MS_MAX = 60_000;

/**
 * @returns false if the storage has the file already, or the hub does not offer Xet for it
 * @throws FaultError otherBytes, a fault of the hub, or an error of the library
 */
export async function uploadChangedChunks(file: SentFile, context: XetContext): Promise<boolean> {
  const { transport, parent, onBytes, onSkipped, signal } = context;
  if (!(await offersXet(transport, file, signal))) return false;
  const { commitIter, downloadFile, fileDownloadInfo } = await import('@huggingface/hub');
  let [sent, skipped] = [0, 0];
  const access = {
    repo: { type: 'model', name: transport.repository } as const,
    hubUrl: transport.hubUrl,
    fetch: fetchFor(file, context, (bytes) => {
      sent += bytes;
      onBytes(bytes);
    }),
  };
  const earlier = { ...access, path: file.file, revision: parent };
  const downloadInfo = await fileDownloadInfo(earlier);
  // The hub moves a file from LFS to Xet some time after its upload.
  if (downloadInfo?.xet === undefined) return false;
  const original = await downloadFile({ ...earlier, downloadInfo });
  if (original === null) return false;
  const skipUpTo = (share: number): void => {
    const bytes = Math.round(share * file.bytes) - sent;
    onSkipped(bytes - skipped);
    skipped = bytes;
  };
  const operations = [await operationOf(file, original, signal)];
  const steps = commitIter({ ...access, title: '', operations, abortSignal: signal });
  for await (const step of steps) {
    if (step.event === 'phase' && step.phase === 'committing') break;
    if (step.event === 'fileProgress' && step.state === 'uploading') skipUpTo(step.progress);
  }
  skipUpTo(1);
  return true;
}

async function operationOf(
  file: SentFile,
  original: Blob,
  signal: AbortSignal,
): Promise<CommitOperation> {
  const { file: path, bytes, newHeader } = file;
  if (newHeader === undefined) {
    const content = new DiskBlob((offset, into) => file.read(offset, into, signal), 0, bytes);
    // The library finds known chunks by the first chunk of the original, which a new header changes.
    const start = new Blob([await original.slice(0, CHUNK_BYTES_MAX).arrayBuffer()]);
    const edits = [{ content, start: 0, end: start.size }];
    return { operation: 'edit', path, originalContent: start, edits };
  }
  const end = original.size - (bytes - newHeader.length);
  const edits = [{ content: new Blob([Buffer.from(newHeader)]), start: 0, end }];
  return { operation: 'edit', path, originalContent: original, edits };
}

/** The library's requests, with the transport's proxy and retries. */
function fetchFor(
  file: SentFile,
  { transport, signal }: XetContext,
  onSent: (bytes: number) => void,
): typeof fetch {
  return async (input, init) => {
    const url = input instanceof Request ? input.url : String(input);
    const headers = Object.fromEntries(new Headers(init?.headers));
    const body = init?.body ?? null;
    if (url.endsWith('/info/lfs/objects/batch')) checkDigest(file, String(body));
    const bytes = body instanceof Uint8Array ? body.length : 0;
    const request = {
      method: init?.method ?? 'GET',
      headers,
      body,
      storageAuthorization: headers['authorization'],
      expectedErrors: url.startsWith(`${transport.hubUrl}/`) ? [] : STORAGE_ANSWERS,
      replyBytesMax: XORB_REPLY_BYTES_MAX,
    };
    const response = await transport.persist(async () => {
      const silence = new Silence(signal, ANSWER_MS_MAX + Math.round(bytes / SLOW_BYTES_PER_MS));
      return await transport.exchange(url, request, silence).finally(() => silence.end());
    }, signal);
    if (response.ok) onSent(bytes);
    return response;
  };
}

/** The library names the digest that it has computed before it sends any byte. */
function checkDigest({ file, sha256 }: SentFile, batchRequest: string): void {
  if (batchRequest.includes(sha256)) return;
  const why = `with its new header it does not have the lockfile's SHA-256, ${sha256}`;
  throw new FaultError(hubFaults.otherBytes, { file, why });
}
