/** Windows path: the name that a path of Windows has in WSL, where drives lie below /mnt. */

/** Undefined if the text is no such path, and on Windows itself. */
export function mountedPath(text: string, platform: string = process.platform): string | undefined {
  const match = /^([a-z]):[\\/](.*)$/is.exec(text);
  if (match === null || platform === 'win32') return undefined;
  const [, drive = '', rest = ''] = match;
  return `/mnt/${drive.toLowerCase()}/${rest.replaceAll('\\', '/')}`;
}
