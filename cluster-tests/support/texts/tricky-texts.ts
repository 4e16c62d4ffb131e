/** Hostile texts: short ones on which tokenizers part, whatever their vocabulary. */

export const trickyTexts = [
  ...['', ' ', '\n', '\n\n', '\n\n\n', '\n\n\n\n\n', ' \n \n\n ', '\r\n\r\n', 'a\r\nb', '\t\n\t'],
  ...['a\n\nb', 'a \n b', '▁a▁▁b', ' ▁ ', 'Ġa', '\u0120 \u0120', '🙂\n🙂', '\ufeffhe', 'e\u0301'],
  ...['<bos>', '<bos><bos>he', '<|turn>user\nhe<turn|>\n', '<|turn><|turn>', '<<|turn>>', '<|turn'],
  ...['<|"|>he<|"|>', '<|channel>he<channel|>', '<unk>', '<pad><mask>', '<0x0A>', '[PAD3]'],
  ...[
    "it's IT'S 'S'll'x ’s",
    "can't've",
    'fooBar FOOBar ǅabc',
    '12345 6 ٣٤٥ ½²Ⅳ',
    'a/b//\n/c',
    '…\n\n!',
  ],
  ...[
    '  a',
    'a  ',
    'a  5',
    'a \t\n\t b',
    '\u0085a\u0085 b',
    '\u00a0\u00a0a',
    '\ufeff \ufeffa',
    "'\u017f",
  ],
  ...['\u{10ffff}', '\u0000', 'x'.repeat(9000), ' '.repeat(500), '\n'.repeat(300)],
];
