/**
 * Escapes untrusted text for each format that quantd writes.
 *
 *   text ──▶ printable (a terminal), jsonLine (a log), shellWord, yamlText, markdownText, codeText, codeBlock
 *
 * Names, paths, values and replies are untrusted. In none of these forms can they move a cursor, end a
 * quotation or become markup: what a reader gets back is the text itself, or its escapes.
 */

// Control, format (bidi overrides), private-use and unassigned characters, lone surrogates, line separators.
const UNPRINTABLE = /[\p{C}\p{Zl}\p{Zp}]/gu;
const ESCAPES: Readonly<Record<string, string>> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

const hexOf = (character: string): string => (character.codePointAt(0) ?? 0).toString(16);

/** For a terminal: an escape for every character that it would not simply print. */
export function printable(text: string): string {
  return text.replace(UNPRINTABLE, (found, at: number) => {
    // A joiner is part of the spelling in Persian and in emoji; after ASCII it could only hide something.
    if (/\p{Join_Control}/u.test(found) && text.charCodeAt(at - 1) > 0x7f) return found;
    return ESCAPES[found] ?? `\\u{${hexOf(found)}}`;
  });
}

/** The same for a text of several lines, such as the stack of an error. */
export function printableLines(text: string): string {
  return text.split('\n').map(printable).join('\n');
}

/**
 * A line of JSON that is safe to print. JSON.stringify does not escape DEL, C1, bidi controls, or the Unicode
 * line separators, at which Node's readline ends a line.
 */
export function jsonLine(value: object): string {
  const units = (found: string): string =>
    // Without the flag u, the halves of a pair are two matches.
    found.replace(/./gs, (unit) => `\\u${hexOf(unit).padStart(4, '0')}`);
  return `${JSON.stringify(value).replace(UNPRINTABLE, units)}\n`;
}

/** A word that both a POSIX shell and PowerShell read as `text`. Only the former can read unprintable characters. */
export function shellWord(text: string): string {
  if (text.search(UNPRINTABLE) >= 0) return posixWord(text);
  // PowerShell also takes typographic quotes for quotes, and a leading @ for a variable.
  if (!/['‘-‛]/.test(text)) return text.startsWith('@') ? `'${text}'` : posixWord(text);
  if (!/["“-„$`\\!]/.test(text)) return `"${text}"`;
  // PowerShell joins the quoted parts of a word that starts without a quote.
  const [bare = ''] = /^[\w./:-]*/.exec(text) ?? [];
  const quote = (part: string, apostrophes?: string): string =>
    apostrophes ? `"${part}"` : `'${part}'`;
  return bare + text.slice(bare.length).replace(/(['‘-‛]+)|[^'‘-‛]+/g, quote);
}

/** A word that a POSIX shell reads as `text`. The files of a release use it, so its result must not change. */
export function posixWord(text: string): string {
  if (/^[\w./:@%+,-][\w./:=@%+,-]*$/.test(text)) return text;
  const quoted = (part: string): string => `'${part.replaceAll("'", `'\\''`)}'`;
  // `$(…)` drops line breaks at its end, so those are appended after it.
  const body = text.replace(/(?<!\n)\n+$/, '');
  if (body.search(UNPRINTABLE) < 0) return quoted(text);
  // printf takes bytes in octal. An interactive shell would replace a `!`.
  const coded = body.replace(/[\\!\p{C}\p{Zl}\p{Zp}]/gu, (found) =>
    [...new TextEncoder().encode(found)].reduce(
      (all, byte) => `${all}\\0${byte.toString(8).padStart(3, '0')}`,
      '',
    ),
  );
  const end = text.slice(body.length);
  return `"$(printf %b ${quoted(coded)})"${end === '' ? '' : quoted(end)}`;
}

/** A value in YAML: as it is where no reader takes it for anything but a text, else in double quotes. */
export function yamlText(text: string): string {
  const isPlain =
    /^[A-Za-z][A-Za-z0-9._/+-]*$/.test(text) &&
    !/^(y|n|yes|no|on|off|true|false|null)$/i.test(text);
  if (isPlain) return text;
  // YAML has escapes of JSON, but no lone surrogates.
  return JSON.stringify(text.replace(/\p{Cs}/gu, '\ufffd')).replace(UNPRINTABLE, (found) =>
    found.length > 1
      ? `\\U${hexOf(found).padStart(8, '0')}`
      : `\\u${hexOf(found).padStart(4, '0')}`,
  );
}

// What starts markup anywhere, an underscore only outside of a word; an address would become a link.
const MARKS =
  /[\\`*{}[\]<>()#+!|&~$@]|(?<![\p{L}\p{N}])_|_(?![\p{L}\p{N}])|:(?=\/\/)|(?<=www)\./giu;

/** One line of Markdown that shows the text, also in a table. */
export function markdownText(text: string): string {
  return printable(text.trim().replace(/\s+/g, ' '))
    .replace(MARKS, '\\$&')
    .replace(/^(\d*)([-.=])/, '$1\\$2');
}

/** The text as code in a table of Markdown, where a `|` takes a backslash even in code. */
export function codeText(text: string): string {
  const shown = printable(text).replaceAll('|', '\\|');
  const fence = fenceFor(shown, 1);
  const pad = /^[ `]|[ `]$/.test(shown) ? ' ' : '';
  return `${fence}${pad}${shown}${pad}${fence}`;
}

/** A block of code in Markdown. */
export function codeBlock(language: string, lines: readonly string[]): string {
  const fence = fenceFor(lines.join('\n'), 3);
  return [`${fence}${language}`, ...lines, fence].join('\n');
}

/** Longer than every row of backticks in the text. */
function fenceFor(text: string, least: number): string {
  const longest = (text.match(/`+/g) ?? []).reduce((most, { length }) => Math.max(most, length), 0);
  return '`'.repeat(Math.max(least, longest + 1));
}
