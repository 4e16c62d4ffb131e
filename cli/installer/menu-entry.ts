/** The entry that opens the dashboard from a Linux desktop's menu, or from Launchpad. install.ps1 does this for Windows. */

import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { posixWord } from '../../proto/encoding/escape.ts';
import { MARK } from './launchers.ts';
import type { OwnFiles } from './own-files.ts';

// Some desktops send a program's output to a pipe, and `dashboard` would then only print its address.
const ARGUMENTS = 'dashboard --open';

const isMac = process.platform === 'darwin';
export const macApp = (): string => join(homedir(), 'Applications', 'quantd.app');

function desktopFile(): string {
  const data = process.env['XDG_DATA_HOME'] || join(homedir(), '.local', 'share');
  return join(data, 'applications', 'quantd.desktop');
}

/** The folders of sessions reveal a desktop also to somebody who has logged in over SSH. */
function hasDesktop(): boolean {
  const { DISPLAY, WAYLAND_DISPLAY, XDG_CURRENT_DESKTOP } = process.env;
  if (DISPLAY || WAYLAND_DISPLAY || XDG_CURRENT_DESKTOP) return true;
  return ['/usr/share/xsessions', '/usr/share/wayland-sessions'].some(existsSync);
}

export interface MenuFile {
  readonly path: string;
  readonly text: string;
  readonly mode: number;
}

export function listMenuFiles(command: string): MenuFile[] {
  if (!isMac) return [{ path: desktopFile(), text: desktopEntry(command), mode: 0o644 }];
  const contents = join(macApp(), 'Contents');
  const program = `#!/bin/sh\n# ${MARK}.\nexec ${posixWord(command)} ${ARGUMENTS}\n`;
  return [
    { path: join(contents, 'Info.plist'), text: MAC_INFO, mode: 0o644 },
    { path: join(contents, 'MacOS', 'quantd'), text: program, mode: 0o755 },
  ];
}

/** @returns what to tell the user */
export async function addMenuEntry(files: OwnFiles, command: string): Promise<string[]> {
  if (!isMac && !hasDesktop()) return [];
  const menuFiles = listMenuFiles(command);
  const other = menuFiles.find(({ path }) => !files.mayWrite(path));
  if (other !== undefined) return [`Added no menu entry, because you have your own ${other.path}.`];
  for (const { path, text, mode } of menuFiles) files.stage(path, text, mode);
  await files.commit();
  return ['The menu entry "quantd" opens the dashboard.'];
}

function desktopEntry(command: string): string {
  // The format escapes twice: once for the quoted argument, and once for the whole value.
  const quoted = command.replace(/["`$\\]/g, '\\$&').replaceAll('\\', '\\\\');
  return `[Desktop Entry]
# ${MARK}.
Type=Application
Name=quantd
Comment=Make GGUF files, and watch runs and machines
Exec="${quoted.replaceAll('%', '%%')}" ${ARGUMENTS}
Icon=applications-science
Categories=Utility;
`;
}

// LSUIElement keeps the script out of the Dock. Without LSArchitecturePriority, macOS would ask for Rosetta.
const MAC_INFO = `<?xml version="1.0" encoding="UTF-8"?>
<!DOCTYPE plist PUBLIC "-//Apple//DTD PLIST 1.0//EN" "http://www.apple.com/DTDs/PropertyList-1.0.dtd">
<plist version="1.0">
<dict>
  <key>CFBundleName</key>
  <string>quantd</string>
  <key>CFBundleIdentifier</key>
  <string>quantd.dashboard</string>
  <key>CFBundleExecutable</key>
  <string>quantd</string>
  <key>CFBundlePackageType</key>
  <string>APPL</string>
  <key>LSUIElement</key>
  <true/>
  <key>LSArchitecturePriority</key>
  <array>
    <string>arm64</string>
    <string>x86_64</string>
  </array>
</dict>
</plist>
`;
