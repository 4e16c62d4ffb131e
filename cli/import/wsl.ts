/** Finds the Windows side of a machine on which quantd runs in WSL. */

import { spawnSync } from 'node:child_process';

const PROGRAM_MS_MAX = 10_000;

export function isWsl(): boolean {
  return Boolean(process.env['WSL_DISTRO_NAME'] || process.env['WSL_INTEROP']);
}

/** Converts a path such as `C:\Users`; any other path is returned as it is. */
export function toLinuxPath(path: string): string {
  if (!isWsl() || !/^([a-z]:[\\/]|\\\\)/i.test(path)) return path;
  return readOutput('wslpath', ['-u', path], 'utf8') ?? path;
}

/** Undefined outside WSL, or if it may not start Windows programs. */
export function findWindowsProfile(): string | undefined {
  if (!isWsl()) return undefined;
  // With /u a user's name does not depend on the code page.
  const profile = readOutput('cmd.exe', ['/d', '/u', '/c', 'echo', '%USERPROFILE%'], 'utf16le');
  return profile && toLinuxPath(profile);
}

function readOutput(program: string, args: string[], encoding: BufferEncoding): string | undefined {
  const { status, stdout } = spawnSync(program, args, { encoding, timeout: PROGRAM_MS_MAX });
  return (status === 0 && stdout.trim()) || undefined;
}
