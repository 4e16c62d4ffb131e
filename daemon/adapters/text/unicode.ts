/**
 * Defines letters, marks and digits independently of Node's Unicode version.
 *
 *   `letters` and the like ──▶ classes for expressions with the flag `v`  (read next: pre-tokenizers.ts)
 *
 * The same text must give the same ids on every machine, those of llama.cpp, whose tables have
 * Unicode 15.1. To it, characters of later versions are none of these, so they are
 * taken out; all others are what they were in 15.1.
 */

/**
 * Every character that Unicode 15.1 does not have, and some that are never a letter, mark or digit: in base 36
 * the distance from the end of one range to the start of the next, then its length less 1, and so on.
 */
const later = [
  'oo 1 7 3 8 0 2 0 l 0 b2 0 13 1 1f 5 1k 7 s 3 7 a 7j 0 1p 1 2u d 1o 1 1e h t 3 c 4 w 8 6l 0 9',
  '1 3 1 n 0 8 0 2 2 5 1 a 1 3 1 5 7 2 3 3 0 6 1 q 1 4 0 7 3 3 1 n 0 8 0 3 0 3 0 3 1 2 0 6 3 3',
  '1 4 2 2 6 5 0 2 6 i 9 4 0 a 0 4 0 n 0 8 0 3 0 6 1 b 0 4 0 4 1 2 e 5 1 d 6 8 0 4 0 9 1 3 1 n',
  '0 8 0 3 0 6 1 a 1 3 1 4 6 4 3 3 0 6 1 j 9 3 0 7 2 4 0 5 2 3 0 2 0 3 2 3 2 4 2 d 3 6 2 4 0 5',
  '1 2 5 2 d m 4 e 0 4 0 o 0 h 1 a 0 4 0 5 6 3 0 4 1 2 1 5 1 b 6 n 0 4 0 o 0 b 0 6 1 a 0 4 0 5',
  '6 3 5 3 0 5 1 b 0 4 b e 0 4 0 1g 0 4 0 7 3 h 1 r 0 4 0 j 2 p 0 a 0 2 1 8 2 2 3 7 0 2 0 9 5 b',
  '1 4 b 1n 3 u 10 3 0 2 0 6 0 p 0 2 0 o 1 6 0 2 0 8 0 b 1 5 v 21 0 11 3 14 0 11 0 g 1e 5j 0 2',
  '4 2 1 ai 0 5 1 8 0 2 0 5 1 16 0 5 1 y 0 5 1 8 0 2 0 5 1 g 0 1m 0 5 1 1w 1 x 2 r 5 2f 1 7 1',
  'im 2 2i 6 n 8 p 8 l b e 0 4 0 3 b 2n 1 b 5 b 5 r 5 2i 6 18 4 1z 9 w 0 d 3 d 7 17 1 6 a 19 3',
  'r 5 c 2 1r 1 1u 0 u 1 c 5 b 5 f 1 w 1c 26 2 1c 0 39 7 1p 2 g 2 1p 6 18 1 c 7 18 4 ev 1 7 1',
  '13 1 7 1 9 0 2 0 2 0 2 0 w 1 1i 0 g 0 f 1 7 0 k 1 4 0 a 2u d 1 s 0 e 1e y e 3x k3 1ed y 9q 4',
  '1a 0 2 4 2 1 1l 6 3 d p 8 8 0 8 0 8 0 8 0 8 0 8 0 8 0 8 0 3j b5 29 0 2f 1 2w 4 18 0 2n 0 2d',
  'a 1d 0 mlq 1u 9p j 55 7 5o 4 3 0 2 0 6 n 1o 2 b 5 1l 7 1z 7 d 5 39 a v 2 27 0 c 3 y 0 1k 8 f',
  '1 b 1 2w n t 9 7 1 7 1 7 8 8 0 8 0 1p 3 3j 1 b 5 8md b o 3 1e 3 6sv 1 2z 11 8 b 6 4 r 0 6 0',
  '2 0 3 0 3 0 3i f ce 1 1j 13 17 5 1g s 6 0 3s 3 5b 2 7 1 7 1 7 1 4 y d 0 r 0 k 0 3 0 g 1 f x',
  '3g b 1a 2 2h 1s 1b 3l u 2 1e e t 3 11 8 v 4 18 4 v 0 12 3 f 15 4f 1 b 5 11 3 11 3 15 7 1h a',
  'd 0 g 0 8 0 3 0 c 0 g 0 8 0 3 1u 8o 8 n 9 9 n 7 0 17 0 a 1w 7 1 2 0 19 0 3 2 2 1 o 0 21 7 a',
  '1b k 0 3 4 y 2 s 1x 1l 3 l 1 1f 0 3 4 9 0 4 0 u 1 4 3 b m 1t v 14 3 d 8 1j 2 u 1 s 4 r m 8',
  '27 22 1i 1g c 1g 6 1b 7 b 85 w 0 17 0 4 1 3 22 18 7 17 l r 11 t j o 8 27 3 11 8 1x c q 6 b 5',
  '1i 0 j 7 14 8 2p 0 l a j 0 1c 1p 8 0 2 0 5 0 g 0 c 5 1o 4 b 5 5 0 9 1 3 1 n 0 8 0 3 0 6 0 b',
  '1 3 1 4 1 2 5 2 4 8 1 8 2 6 3u 2l 0 6 t 21 7 b 4l 1j 1 13 x 1y a b 11 1n 5 b 1h s 1 g 3 o 54',
  '1p 2r 2c b 9 1 2 1 9 0 3 0 v 0 3 1 d 8 b 1x 9 1 1b 1 c q 21 7 2c c 22 7a a 0 1a 0 f 9 u 2 x',
  '1 n 0 f 20 8 0 3 0 19 2 2 0 3 0 a 7 b 5 7 0 3 0 12 0 3 0 7 6 b 8l q 6 i 0 16 2 t 2d 2 e 1f c',
  'po 2t 34 g 5h 217 2s c uv 33d g8 6ns fu 6 w 0 b 3 2a 0 b 5 v 1 7 9 1z 9 b 0 8 0 m 4 k j3 2k',
  '2s 24 3 1m 6 i 1r 6 a 3 d 4qh 7 yf 15 a 6w6 5 0 8 0 3 0 84 e 2 s 4 1 2 d 5 7 b1 1s3 30 4 e 2',
  'a 6 b 1 9 3mj 1b 1 o dd 5f k 1z 3d l b l 2z q 3q 2e 0 20 0 3 1 2 1 3 1 5 0 d 0 2 0 8 0 1u 0',
  '5 1 9 0 8 0 t 0 5 0 6 0 2 2 8 0 9h 1 85 1 jj e 6 0 g un w 5 7 5w 8 0 i 1 8 0 3 0 6 4 1r w 2',
  '33 1a 2 f 1 b 3 3 8v w g 1n d1 17 kl 8 0 5 0 3 0 g 0 5i 1 h 14 25 3 b ly 1x 23 1q 5d 5 0 s 0',
  '3 0 2 1 2 0 b 0 5 0 2 0 2 5 2 3 2 0 2 0 2 0 4 0 3 0 2 1 2 0 2 0 2 0 2 0 2 0 3 0 2 1 5 0 8 0',
  '5 0 5 0 2 0 b 0 i 4 4 0 6 0 i g3 4v 20x b sl wyp v 37f 5 67 1 4g3 d 5rm e hb 1wh f3 15t 3t8',
  '4 38h f9e7 6p 47bj',
];

/** The punctuation and symbols of Unicode 15.1, written in the same way. */
const signs = [
  'x e b 6 r 5 r 3 z 8 2 1 2 3 3 0 2 2 3 0 4 0 o 0 w 0 cr 3 d d 6 6 2 0 2 g 3a 0 9 0 6 1 2 0 33',
  '0 3w 0 60 5 16 1 3 2 1b 0 2 0 3 0 3 0 19 1 i 9 c 0 2 2 23 3 2v 0 a 0 b 0 k 1 2 d 6h 3 5 1 1d',
  'e w 0 16 0 64 1 b 0 3m 1 7 1 2 0 3d 0 3e 1 3j 0 3n 7 3h 0 8 0 5 0 5n 0 16 0 3f 0 23 0 g 0 b 1',
  '4m m 3 5 l 0 2 0 2 0 2 3 20 0 1l 7 2 5 2 c 34 5 27 1 2k 0 h1 8 14 9 2v 0 h9 1 19 1 27 2 20 1',
  '4e 2 2 3 11 a 8m 0 4 1 49 x v 1 3l 6 2 5 4t g a a 3i 3 1o 4 1r 1 1t 7 c 0 kq 0 2 2 c 2 e 2 e',
  '2 e 1 i n 9 1a s 4 c 4 i w 1s 1 2 3 2 1 b 0 2 2 6 5 2 0 2 0 2 0 5 0 c 1 5 4 6 3 2 0 1n 1 5 ie',
  'q a 2a 25 n hh v rj 3 v 2 2w 6e 5 f 3 2 1 35 0 40 1a 2 19 z p 2 2g d 5x r f 2 3 4 o g 0 6 1 6',
  '2 2k 1 4 0 2j 0 45 1 5 9 x z c 0 h u c t 9 0 g v b 12 g 8v 535 1r h3l 1i 1k 1 7i 2 2s 0 b 0',
  '38 5 9 m a 1 2w 1 4e 3 b 3 1n 3 2f 1 15 2 2 0 1e 1 1c 0 2q c h 1 3h 3 o 2 2t 1 h 1 2y 0 f 1',
  '3k 0 fni 0 3t g ak h 3k 0 19 3 h 9 n y 2 i 2 3 46 e b 6 r 5 r a 3f 6 2 6 e 1 77 2 1h 8 1m g 3',
  '2 2 c 4 0 1c 18 bn 0 1d 0 bj 0 ko 0 w 1 4n 0 w 0 7l 8 13 0 21 0 14 6 1v 6 2i 3 lt 0 4o 4 19 3',
  '5a 6 32 1 2 3 3j 3 1d 1 28 3 5 0 e 0 2 2 2h 5 30 0 bm 4 b 1 2 0 2x 0 6z m 2y 2 t c 25 0 3n 3',
  '70 0 7d 2 4c 0 2l 7 2c 2 2 4 2m 9 8o 4 17 1 hy 1 23 c 3q s e 0 vl 4 29p 1 bjw 1 3q 0 1u 8 5 1',
  'nm 3 94 0 f5m 0 3 0 3ox 37 1p 6t b 12 3 1n 6 2 n 1 8 t 5 1o m 1t 4 0 57 2e ob 0 q 0 w 0 q 0 w',
  '0 q 0 w 0 q 0 w 0 q 0 1p e7 1k 3 1f 7 2 d 2 6 1c4 0 c0 0 19b 1 nh 0 4 0 3i 0 ci 1 7j 17 5 2r',
  'd e 3 e 2 e 2 10 o 4g 1l s e 17 5 8 8 1 f 5 4b rb 5 g 4 c 4 3a 5 2m 7 b 5 0 g b 5 1j 9 9 7 13',
  '9 t 3 1 27 9f d d 3 c 4 8 8 19 2 6 9 d 5 8 8 8 8 42 2 1i',
];

const unknown = classOf(later.join(' '));

/** A class of characters with a property, without those that Unicode 15.1 does not have. */
const known = (property: string): string => `[\\p{${property}}--${unknown}]`;

export const letters = known('L');
export const marks = known('M');
export const digits = known('N');
export const symbols = classOf(signs.join(' '));
/** As Unicode defines it; `\s` includes U+FEFF, but not U+0085. */
export const blanks = '\\p{White_Space}';

function classOf(distances: string): string {
  const numbers = distances.split(' ').map((text) => Number.parseInt(text, 36));
  const ranges: string[] = [];
  let last = 0;
  for (let index = 0; index < numbers.length; index += 2) {
    const first = last + (numbers[index] ?? 0);
    last = first + (numbers[index + 1] ?? 0);
    ranges.push(`\\u{${first.toString(16)}}-\\u{${last.toString(16)}}`);
  }
  return `[${ranges.join('')}]`;
}
