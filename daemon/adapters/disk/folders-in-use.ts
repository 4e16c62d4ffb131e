/**
 * Tracks the folders of the data directory that a run of this process is using. Only one daemon has the
 * directory, so no other process can.
 */

const inUse = new Set<string>();

/** False if another run is using it. */
export function takeFolder(path: string): boolean {
  if (inUse.has(path)) return false;
  inUse.add(path);
  return true;
}

export function releaseFolder(path: string): void {
  inUse.delete(path);
}

export function isFolderInUse(path: string): boolean {
  return inUse.has(path);
}
