/**
 * Packs the running program as a tarball, which npm installs elsewhere.
 *
 *   an installed package, or that of `npm run package` in a checkout ──▶ packOwn ──▶ bytes
 *
 * npm keeps no tarball of an installed package, so it is packed again.
 */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { create } from 'tar';
import type { Build } from '../../../proto/build.ts';

export interface OwnPackage {
  readonly name: string;
  readonly bytes: Uint8Array;
  /** Hexadecimal. */
  readonly sha256: string;
}

/** Undefined if a checkout has no package of exactly this build. */
export async function packOwn(
  buildDirectory: string,
  build: Build,
): Promise<OwnPackage | undefined> {
  for (const folder of [dirname(buildDirectory), join(buildDirectory, 'package')]) {
    if (!(await isPackageOf(folder, build))) continue;
    const bytes = await pack(folder);
    const sha256 = createHash('sha256').update(bytes).digest('hex');
    return { name: `quantd-${build.version}.tgz`, bytes, sha256 };
  }
  return undefined;
}

async function isPackageOf(folder: string, { version, commit }: Build): Promise<boolean> {
  const text = await readFile(join(folder, 'package.json'), 'utf8').catch(() => '{}');
  const { build } = JSON.parse(text) as { readonly build?: Build };
  return build !== undefined && build.version === version && build.commit === commit;
}

async function pack(folder: string): Promise<Uint8Array> {
  const platform = `${process.platform}-${process.arch}`;
  const prebuilt = `prebuilds/${platform}/quantd.node`;
  // Kernels that were built here are also for similar machines; each tests them first.
  const isOffloaded = !existsSync(join(folder, prebuilt));
  const offloaded = /(^|\/)build\/kernels\/quantd\.node$/;
  const options = {
    cwd: folder,
    prefix: 'package',
    gzip: true,
    portable: true,
    noMtime: true,
    filter: (path: string) =>
      !/(^|\/)build\/kernels\/./.test(path) || (isOffloaded && offloaded.test(path)),
    onWriteEntry: (entry: { path: string }) => {
      entry.path = entry.path.replace(offloaded, `$1${prebuilt}`);
    },
  };
  return buffer(create(options, (await readdir(folder)).sort()));
}
