/**
 * Remembers how this process has moved a file's ctime by adding or removing a hard link.
 *
 * Every dry run links to the downloads of other runs. Without this record, that would look like a write with a restored mtime.
 */

import { statSync } from 'node:fs';
import type { FileIdentity } from './file-identity.ts';

/** By inode, the ctimes between which nothing but this process has changed the file. */
const spans = new Map<bigint, { readonly firstNs: bigint; readonly lastNs: bigint }>();

/** `change` is synchronous, so that no check of the file sees the new ctime before it is recorded. */
export function changeLinks(path: string, change: () => void): void {
  const look = () => statSync(path, { bigint: true, throwIfNoEntry: false });
  const before = look();
  change();
  const after = look();
  if (before === undefined || after?.ino !== before.ino) return;
  const span = spans.get(before.ino);
  const firstNs = span?.lastNs === before.ctimeNs ? span.firstNs : before.ctimeNs;
  spans.set(before.ino, { firstNs, lastNs: after.ctimeNs });
}

/** Whether the ctime is the same, apart from this process's links. */
export function hasSameCtime(before: FileIdentity, after: FileIdentity): boolean {
  const span = spans.get(after.inode);
  const isInSpan = ({ ctimeNs }: FileIdentity): boolean =>
    span !== undefined && span.firstNs <= ctimeNs && ctimeNs <= span.lastNs;
  return before.ctimeNs === after.ctimeNs || (isInSpan(before) && isInSpan(after));
}
