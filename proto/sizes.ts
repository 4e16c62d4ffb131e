/** Parses and formats numbers of bytes. */

const PREFIXES = ['', 'K', 'M', 'G', 'T'];
const SIZE = /^(\d{1,15}(?:\.\d{1,6})?) ?(?:([KMGT])(?:(i)B?|B)?|B)?$/i;

/**
 * Parses `15GiB`, `4.5 GB`, `500M` or a number of bytes; undefined if the text is none of those.
 * @param multiple what K stands for without an i: 1000 for files, as hubs count them, and 1024 for memory
 */
export function parseSize(text: string, multiple: 1000 | 1024): number | undefined {
  const [, number, prefix = '', binary] = SIZE.exec(text) ?? [];
  const unit = (binary ? 1024 : multiple) ** PREFIXES.indexOf(prefix.toUpperCase());
  const bytes = Math.round(Number(number) * unit);
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** `9.28 MiB`: three significant digits, binary multiples. */
export function bytesText(bytes: number, round: (value: number) => number = Math.round): string {
  let [value, power] = [bytes, 0];
  for (; value >= 1000 && power < PREFIXES.length - 1; power++) value /= 1024;
  const digits = power === 0 || value >= 100 ? 0 : value >= 10 ? 1 : 2;
  const shown = (round(value * 10 ** digits) / 10 ** digits).toFixed(digits);
  return `${shown} ${power === 0 ? 'B' : `${PREFIXES[power]}iB`}`;
}

/** The same rounded up, so that a requirement is never understated. */
export function sizeText(bytes: number): string {
  return bytesText(bytes, Math.ceil);
}
