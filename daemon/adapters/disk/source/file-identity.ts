/**
 * Detects whether a file has changed, without reading it.
 *
 *   stat ──▶ identityOf ──▶ isUntouched: unchanged for a while      isOneFile: the same under two names
 *
 * Some file systems (exFAT, sshfs and others in user space) give a file another inode once the system
 * has dropped it from memory.
 */

import type { BigIntStats } from 'node:fs';

export interface FileIdentity {
  readonly bytes: number;
  readonly mtimeNs: bigint;
  /** The time of the last change, also of names and permissions; equals mtime if there is no such time. */
  readonly ctimeNs: bigint;
  readonly inode: bigint;
}

export function identityOf({ size, mtimeNs, ctimeNs, ino }: BigIntStats): FileIdentity {
  return { bytes: Number(size), mtimeNs, ctimeNs, inode: ino };
}

/** Whether it is still the same file, with the same size and mtime. Another file in its place would have a later ctime. */
export function isUntouched(before: FileIdentity, after: FileIdentity): boolean {
  const isAlike = before.bytes === after.bytes && before.mtimeNs === after.mtimeNs;
  return isAlike && (before.inode === after.inode || before.ctimeNs === after.ctimeNs);
}

export function isOneFile(a: FileIdentity, b: FileIdentity): boolean {
  return isUntouched(a, b) && a.inode === b.inode;
}
