/** The entry that opens the dashboard from a Linux desktop's menu, or from Launchpad. install.ps1 does this for Windows. */

import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { posixWord } from '../../proto/encoding/escape.ts';
import { isOwnFile, MARK } from './launchers.ts';

// Some desktops send a program's output to a pipe, and `dashboard` would then only print its address.
const ARGUMENTS = 'dashboard --open';

const isMac = process.platform === 'darwin';
const macApp = (): string => join(homedir(), 'Applications', 'quantd.app');
const macProgram = (): string => join(macApp(), 'Contents', 'MacOS', 'quantd');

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

/** @returns whether this machine has a menu */
export function addMenuEntry(command: string): boolean {
  if (isMac) {
    write(join(macApp(), 'Contents', 'Info.plist'), MAC_INFO);
    write(macProgram(), `#!/bin/sh\n# ${MARK}.\nexec ${posixWord(command)} ${ARGUMENTS}\n`, 0o755);
    return true;
  }
  if (!hasDesktop()) return false;
  write(desktopFile(), desktopEntry(command));
  return true;
}

export function removeMenuEntry(): void {
  if (isOwnFile(macProgram())) rmSync(macApp(), { recursive: true });
  if (isOwnFile(desktopFile())) rmSync(desktopFile());
}

function write(path: string, text: string, mode = 0o644): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode });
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
