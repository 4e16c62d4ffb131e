// @ts-check
// Tells whether NVIDIA's driver is installed, without loading it.
import { existsSync } from 'node:fs';
import { join } from 'node:path';

// Linux, a container that was given a card, and WSL.
const LINUX_SIGNS = [
  '/proc/driver/nvidia/version',
  '/dev/nvidiactl',
  '/usr/lib/wsl/lib/libcuda.so.1',
];

export function hasNvidiaDriver() {
  if (process.platform !== 'win32') return LINUX_SIGNS.some((path) => existsSync(path));
  return existsSync(join(process.env['SystemRoot'] ?? 'C:/Windows', 'System32', 'nvcuda.dll'));
}
