// @ts-check
// Writes install.sh and install.ps1 beside a tarball, with its name and checksum in them.
import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { load, root } from '../load.mjs';

/** @type {typeof import('../../proto/system/install-scripts.ts')} */
const { fillInstallScript, INSTALL_SCRIPTS, INSTALL_SCRIPTS_FOLDER } = await load(
  '../proto/system/install-scripts.ts',
);

/** @param {string} tarball @param {string | undefined} folderUrl where the tarball will be published */
export function writeInstallScripts(tarball, folderUrl) {
  const name = basename(tarball);
  const source = {
    name,
    sha256: createHash('sha256').update(readFileSync(tarball)).digest('hex'),
    url: folderUrl && new URL(name, folderUrl.replace(/\/*$/, '/')).href,
  };
  for (const script of INSTALL_SCRIPTS) {
    const template = readFileSync(join(root, INSTALL_SCRIPTS_FOLDER, script), 'utf8');
    writeFileSync(join(dirname(tarball), script), fillInstallScript(script, template, source));
    console.log(script);
  }
}
