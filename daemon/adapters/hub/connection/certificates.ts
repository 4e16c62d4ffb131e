/** Collects the certificate authorities to trust: Node's, the system's, and those that the user names. */

import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { getCACertificates } from 'node:tls';
import { namesIn } from '../../disk/file-access.ts';

// A bundle of all public authorities takes 300 KB, and a folder of them has 300 files.
const FILE_BYTES_MAX = 8 << 20;
const FILES_MAX = 2000;
const CERTIFICATE = /-----BEGIN ((?:TRUSTED )?CERTIFICATE)-----[^-]+-----END \1-----/g;

/**
 * @param paths files or folders in PEM format; one that cannot be read adds nothing
 * @returns each certificate once
 */
export async function readAuthorities(paths: readonly string[]): Promise<string[]> {
  const texts = [...getCACertificates('default'), ...getCACertificates('system')];
  const { NODE_EXTRA_CA_CERTS: extra = '' } = process.env;
  for (const path of new Set([...paths, extra])) {
    const names = (await namesIn(path)).slice(0, FILES_MAX);
    for (const file of [path, ...names.map((name) => join(path, name))]) {
      texts.push(await readSmallFile(file).catch(() => ''));
    }
  }
  return [...new Set(texts.flatMap((text) => text.match(CERTIFICATE) ?? []))];
}

async function readSmallFile(path: string): Promise<string> {
  const found = await stat(path);
  return found.isFile() && found.size <= FILE_BYTES_MAX ? readFile(path, 'latin1') : '';
}
