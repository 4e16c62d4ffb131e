/** Writes a package's name, checksum and address into the install scripts of `cli/installer/`. */

import { posixWord } from '../encoding/escape.ts';
import { powerShellString } from './shell.ts';

export const INSTALL_SCRIPTS = ['install.sh', 'install.ps1'] as const;
export type InstallScript = (typeof INSTALL_SCRIPTS)[number];

/** The folder of the unfilled scripts, in a checkout and in a package. */
export const INSTALL_SCRIPTS_FOLDER = 'cli/installer';

/** In the installer's folder: the file that starts the current version, and the folder of all versions. */
export const ENTRY_NAME = 'quantd.cjs';
export const VERSIONS_FOLDER = 'versions';

export interface PackageSource {
  /** The file that a script looks for in its own folder. */
  readonly name: string;
  /** Hexadecimal. */
  readonly sha256: string;
  /** Where a script downloads the package if that file is not there. */
  readonly url?: string | undefined;
}

export function fillInstallScript(
  script: InstallScript,
  template: string,
  source: PackageSource,
): string {
  const quote = script === 'install.sh' ? posixWord : powerShellString;
  return template.replace(
    /(package_(name|sha256|url)=)''/g,
    (_, assignment: string, field: keyof PackageSource) => assignment + quote(source[field] ?? ''),
  );
}
