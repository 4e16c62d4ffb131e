/**
 * How a member asks the cluster owner for its package. Machines of different versions speak this, so it never changes.
 *
 *   an empty request ──▶ a line of JSON, then the tarball
 */

import * as z from 'zod';

export const PACKAGE_PROTOCOL = '/quantd/package/1';
/** Many times the package for all platforms. */
export const PACKAGE_BYTES_MAX: number = 256 * 1024 * 1024;

export const packageHeader = z.union([
  z.object({
    version: z.string().regex(/^\d[\w.+-]{0,63}$/),
    /** The cluster owner's, of `signedPackage`, in hexadecimal. */
    signature: z.string().regex(/^[0-9a-f]{128}$/),
  }),
  z.object({ refusal: z.string() }),
]);
export type PackageHeader = z.infer<typeof packageHeader>;

/** @param sha256 of the tarball, in hexadecimal */
export function signedPackage(version: string, sha256: string): Uint8Array {
  return new TextEncoder().encode(`quantd package 1\n${version}\n${sha256}\n`);
}
