/**
 * Validates a hub's metadata for one file of a repository.
 *
 *   an entry of the hub's list, or the headers of a file ──▶ HubFile   (read next: hub-listing.ts)
 */

import { FaultError } from '../../../proto/fault.ts';
import { blobName } from '../disk/source/blob-name.ts';
import { system } from '../system/system.ts';
import { hubFaults } from './hub-faults.ts';
import type { HubReply } from './hub-transport.ts';
import { xetHashOf } from './xet-hash.ts';

export interface HubFile {
  /** Path from the repository's top, with `/`; it cannot lead outside. */
  readonly file: string;
  readonly bytes: number;
  /** SHA-256 of its bytes, lower-case hex; for files in LFS. */
  readonly sha256?: string;
  /** For the large files of a Xet V2 repository, which have no SHA-256 (xet-hash.ts). */
  readonly xetHash?: string;
  /** For all others: git's object id (blob-name.ts). */
  readonly blob?: string;
}

/** A file as the hub's API lists it. */
interface TreeEntry {
  readonly path: string;
  readonly size: number;
  readonly oid?: string;
  readonly lfs?: { readonly oid: string; readonly size: number };
  readonly xetHash?: string;
}

type Digests = Omit<HubFile, 'file'>;

const SEGMENT = /^[^/\\\p{Cc}]{1,255}$/u;
/** A commit, or another object of git: SHA-1 or, in newer repositories, SHA-256. */
export const COMMIT: RegExp = /^[0-9a-f]{40}(?:[0-9a-f]{24})?$/;
const SHA256 = /^[0-9a-f]{64}$/;

/** @throws FaultError QD-2516 */
export function fileOfEntry({ path, size, oid, lfs, xetHash }: TreeEntry): HubFile {
  const segments = typeof path === 'string' ? path.split('/') : [''];
  if (!segments.every((segment) => SEGMENT.test(segment) && segment !== '..')) {
    throw badListing(
      String(JSON.stringify(path)).slice(0, 200),
      'not a path inside the repository',
    );
  }
  if (!Number.isSafeInteger(size) || size < 0 || (lfs !== undefined && lfs.size !== size)) {
    throw badListing(path, `size ${size}, but LFS says ${lfs?.size}`);
  }
  if (lfs !== undefined) {
    if (SHA256.test(lfs.oid)) return { file: path, bytes: size, sha256: lfs.oid };
    throw badListing(path, 'its LFS entry has no SHA-256');
  }
  if (typeof xetHash === 'string') {
    // Its object id is that of a pointer.
    if (SHA256.test(xetHash)) return { file: path, bytes: size, xetHash };
    throw badListing(path, 'its Xet hash is malformed');
  }
  if (oid !== undefined && COMMIT.test(oid)) return { file: path, bytes: size, blob: oid };
  throw badListing(path, 'it has no digest');
}

/**
 * The same from the hub's response about the file itself: for a file in LFS, which the hub has elsewhere, the
 * etag is the SHA-256, for one that is only in Xet the Xet hash, and for another git's object id.
 * @throws FaultError QD-2516
 */
export function fileOfReply(path: string, { response, headers }: HubReply, size: number): HubFile {
  const own = response.ok ? response.headers : new Headers();
  const oid = bareEtag(firstHeader(headers, 'x-linked-etag') ?? own.get('etag') ?? undefined) ?? '';
  if (oid === firstHeader(headers, 'x-xet-hash')) return fileOfEntry({ path, size, xetHash: oid });
  const hasLongIds = SHA256.test(firstHeader(headers, 'x-repo-commit') ?? '');
  const isLfs = SHA256.test(oid) && !(hasLongIds && response.ok);
  return fileOfEntry({ path, size, ...(isLfs ? { lfs: { oid, size } } : { oid }) });
}

/** The one digest that the hub lists for a file. */
export function digestOf({ sha256, xetHash, blob }: Digests): string {
  return sha256 ?? xetHash ?? blob ?? '';
}

/** Computes the digest of a file for which the hub lists no SHA-256. */
export function computeDigest(file: Digests, parts: AsyncIterable<Uint8Array>): Promise<string> {
  return file.xetHash === undefined ? blobName(file.bytes, parts, file.blob) : xetHashOf(parts);
}

/** The size of a file by the hub's response about it. A mirror that compresses the file does not state it. */
export function sizeOfReply({ response, headers }: HubReply): number | undefined {
  // The length in a redirect to the storage is its own, not the file's.
  const isOwn = response.ok && !response.headers.has('content-encoding');
  const length = isOwn ? response.headers.get('content-length') : null;
  const size = firstHeader(headers, 'x-linked-size') ?? length;
  return size === null ? undefined : Number(size);
}

/**
 * Refuses files that this system cannot store under their names: on Windows, `C:x` or `NUL` would leave the folder.
 * @throws FaultError QD-2516
 */
export function checkStorable(
  files: readonly string[],
  rules: Pick<typeof system, 'isValidPath' | 'foldPath'> = system,
): void {
  const seen = new Map<string, string>();
  for (const file of files) {
    if (!rules.isValidPath(file)) {
      throw badListing(file, 'this system does not allow that file name');
    }
    const other = seen.get(rules.foldPath(file)) ?? file;
    if (other !== file) throw badListing(file, `this system cannot tell its name from ${other}`);
    seen.set(rules.foldPath(file), file);
  }
}

export function badListing(file: string, why: string): FaultError {
  return new FaultError(hubFaults.badListing, { file, why });
}

/** The header from the responses to one request, starting with the last. */
export function firstHeader(all: readonly Headers[], name: string): string | undefined {
  return all.map((headers) => headers.get(name)).find((value) => value !== null) ?? undefined;
}

/** The value of an etag without its quotes and prefix. */
export function bareEtag(etag: string | undefined): string | undefined {
  return etag?.replace(/^W\//, '').replaceAll('"', '');
}

/** The commit that a branch or tag stood for, and when. */
export interface Ref {
  readonly revision: string;
  readonly commit: string;
  readonly seenMs: number;
}
