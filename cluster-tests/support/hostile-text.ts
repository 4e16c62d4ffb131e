/** Hostile text: what a stranger can put into a name, a path or a value, to be written as text everywhere. */

import MarkdownIt, { type Token } from 'markdown-it';

const everyControl = String.fromCharCode(
  ...Array.from({ length: 32 }, (_, index) => index),
  ...Array.from({ length: 33 }, (_, index) => 0x7f + index),
);

export const HOSTILE: readonly string[] = [
  everyControl,
  // Clears a screen, sets the title of a window, and writes over the beginning of a line.
  'model\u001b[2J\u001b[31m\u009b1A\u001b]0;title\u0007\rdone',
  // Marks that reverse a line, are not seen, or break it.
  'a\u202egpj.exe\u202c\u2066b\u2069\u200e\u200b\ufeff\u2028c\u2029d\u0085e',
  'two\nlines\n\n# heading\nheading\n=======\n- list\n\n    code\n',
  '```\n</details><img src=x onerror=alert(1)><!-- ',
  '~~~\n---\n| a | b |\n|---|---|',
  '<script>alert(1)</script> &lt; &amp; [click](https://example.org) ![i](x) <https://example.org>',
  'https://example.org www.example.org someone@example.org $x^2$ ~~no~~ **b** __c__ `d` \\`e\\`',
  `"$(touch /nowhere/x)" '\`id\`' $HOME !! ; rm -x & | > * ? {a,b} ~ \\`,
  '-rf',
  '--help',
  '=ls',
  '%1',
  '1. one',
  '- yes: no # "x" \'y\'',
  '---',
  'null',
  '  blanks  ',
  '`',
  '``` ` ``',
  'é 日本語 \u{1f600} \u{e0041}',
];

const markdown = new MarkdownIt({ html: true, linkify: true });

/** All tokens of a page in Markdown, those inside of lines too. */
export function tokensOf(page: string): Token[] {
  return markdown.parse(page, {}).flatMap((token) => [token, ...(token.children ?? [])]);
}

/** What a page in Markdown consists of, without its texts. */
export function shapeOf(page: string): string[] {
  const body = page.replace(/^---\n.*?\n---\n/s, '');
  return tokensOf(body).map(({ type, tag, attrs }) => `${type} ${tag} ${attrs?.join() ?? ''}`);
}
