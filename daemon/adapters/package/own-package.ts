/**
 * Packs the running program as a tarball, which other machines install.
 *
 *   an installed package, or that of `npm run package` in a checkout ──▶ packOwn ──▶ bytes
 *
 * npm keeps no tarball, and kernels may have been compiled since, so an installed package is packed again.
 */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { create } from 'tar';
import type { Build } from '../../../proto/build.ts';
import {
  INSTALL_SCRIPTS_FOLDER,
  type InstallScript,
} from '../../../proto/system/install-scripts.ts';

export interface OwnPackage {
  readonly name: string;
  readonly bytes: Uint8Array;
  /** Hexadecimal. */
  readonly sha256: string;
  /** The install scripts, not yet filled in. */
  readonly templates: Readonly<Record<InstallScript, string>>;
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
    const read = (script: InstallScript): Promise<string> =>
      readFile(join(folder, INSTALL_SCRIPTS_FOLDER, script), 'utf8');
    const templates = {
      'install.sh': await read('install.sh'),
      'install.ps1': await read('install.ps1'),
    };
    return { name: `quantd-${build.version}.tgz`, bytes, sha256, templates };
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
