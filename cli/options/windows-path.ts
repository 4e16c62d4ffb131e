/** Converts a Windows path to its WSL form, with drives under /mnt. */

/** Undefined if the text is not such a path, and on Windows itself. */
export function mountedPath(text: string, platform: string = process.platform): string | undefined {
  const match = /^([a-z]):[\\/](.*)$/is.exec(text);
  if (match === null || platform === 'win32') return undefined;
  const [, drive = '', rest = ''] = match;
  return `/mnt/${drive.toLowerCase()}/${rest.replaceAll('\\', '/')}`;
}
