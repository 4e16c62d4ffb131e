import { expect, test } from 'vitest';
import { findPictures } from './card-pictures.ts';

test.each([
  ['![a](banner.png "title")', ['banner.png']],
  ['![a](<./my pictures/a & b.JPG>)', ['my pictures/a & b.JPG']],
  ['![a][ref]\n\n[ref]: assets/deep/a.svg?raw=true', ['assets/deep/a.svg']],
  ["<p><IMG width=3 src='a.gif'><img src=b.webp></p>", ['a.gif', 'b.webp']],
  ['<picture><source srcset="a.png 1x, b.png 2x"></picture>', ['a.png', 'b.png']],
  ['![a](https://huggingface.co/org/name/resolve/main/a.png)', ['a.png']],
  ['![a](https://huggingface.co/org/other/resolve/main/a.png)', []],
  ['![a](//example.org/a.png) ![b](/a.png) ![c](x/../../a.png) ![d](%2e%2e/a.png)', []],
  ['[a link](a.png) ![not a picture](chats.jsonl) <img data-src="a.png">', []],
  ['<!-- ![a](a.png) <img src="b.png"> -->\n\n`![c](c.png)`\n\n    <img src="d.png">', []],
])('%j shows %j', (card, pictures) => {
  expect(findPictures(card, 'org/name')).toEqual(pictures);
});
