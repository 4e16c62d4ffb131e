/** Builds this machine's package once for all test files, and makes variants of it without compiling anything. */

import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { cliScript, root } from '../built.ts';

export const { version }: { version: string } = JSON.parse(
  readFileSync(join(root, 'package.json'), 'utf8'),
);
export const TARBALL = `quantd-${version}.tgz`;
export const OLD_VERSION = '0.0.9';

/** Makes a folder unless it exists. Test files may do so at the same time, so it gets its name last. */
export function provideFolder(folder: string, fill: (into: string) => void): string {
  if (existsSync(folder)) return folder;
  mkdirSync(dirname(folder), { recursive: true });
  const temporary = mkdtempSync(`${folder}-`);
  try {
    // Tests hand these folders to another user.
    chmodSync(temporary, 0o755);
    fill(temporary);
    if (!existsSync(folder)) renameSync(temporary, folder);
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
  return folder;
}

/** The folder with the tarball and its install scripts. It is built again after each `npm run setup`. */
export function providePackage(): string {
  const packages = join(root, 'build', 'test-packages');
  const name = `built-${Math.round(statSync(cliScript).mtimeMs)}`;
  return provideFolder(join(packages, name), (into) => {
    for (const old of readdirSync(packages).filter((each) => !each.startsWith(name)))
      rmSync(join(packages, old), { recursive: true, force: true });
    // These instruction sets are compiled already. With --isa, the script also leaves build/package alone.
    const options = ['--here', '--isa=native', '--into', into];
    execFileSync(process.execPath, [join(root, 'scripts/package.mjs'), ...options]);
  });
}

/** Unpacks the package, lets `edit` change its folder, and packs it as `tarball`. */
export function editPackage(tarball: string, edit: (folder: string) => void): string {
  const cwd = mkdtempSync(`${tarball}-`);
  execFileSync('tar', ['xzf', join(providePackage(), TARBALL)], { cwd });
  edit(join(cwd, 'package'));
  execFileSync('tar', ['cf', tarball, '--use-compress-program=gzip -1', 'package'], { cwd });
  rmSync(cwd, { recursive: true });
  return tarball;
}

/** The same program, which calls itself `OLD_VERSION`. */
export function makeOldPackage(tarball: string): string {
  const ownVersion = new RegExp(`(?<=version"?: ")${version}(?=",\\s+"?(commit|description))`, 'g');
  return editPackage(tarball, (folder) => {
    const bundles = readdirSync(join(folder, 'build'), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.mjs'))
      .map((name) => join(folder, 'build', name));
    for (const file of [join(folder, 'package.json'), ...bundles])
      writeFileSync(file, readFileSync(file, 'utf8').replace(ownVersion, OLD_VERSION));
  });
}
