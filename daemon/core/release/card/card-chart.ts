/**
 * Charts the error of each file against its size.
 *
 *   rows with scores ──▶ pictureOf ──▶ SVG, in whole pixels
 */

import { usable } from '../../advice/best-file.ts';
import { blockTypes } from '../../gguf/block-types.ts';
import { parseFtype } from '../../recipe/ftypes.ts';
import type { CardRow } from './card-rows.ts';

export const PICTURE_FILE = 'quality.svg';

const [WIDTH, HEIGHT] = [760, 460];
// The edges of the plot; the name of the largest file goes to its right.
const [LEFT, RIGHT, TOP, BOTTOM] = [70, 680, 45, 405];
const [LETTER_WIDTH, LINE_HEIGHT] = [8, 14];
const DECADES = [0.000001, 0.00001, 0.0001, 0.001, 0.01, 0.1, 1, 10, 100] as const;
const SIZE_STEPS = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 20, 50, 100, 200];

interface Dot {
  readonly name: string;
  readonly x: number;
  readonly y: number;
}

/** Undefined with fewer than two files to compare. Unquantized ones would only squeeze the others. */
export function pictureOf(rows: readonly CardRow[]): string | undefined {
  const points = usable(rows).flatMap(({ name, ftype, bytes, score }) => {
    const kld = score?.all.kld.value ?? 0;
    const isShown = kld > DECADES[0] && blockTypes[parseFtype(ftype).type].quantized;
    return isShown ? [{ name, bytes, kld }] : [];
  });
  if (points.length < 2) return undefined;
  const across = sizeAxis(points.map(({ bytes }) => bytes));
  const up = errorAxis(points.map(({ kld }) => kld));
  const dots = points.map(({ name, bytes, kld }) => ({ name, x: across.at(bytes), y: up.at(kld) }));
  const best = dots.filter(({ x, y }) => !dots.some((other) => other.x <= x && other.y > y));
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${HEIGHT}" viewBox="0 0 ${WIDTH} ${HEIGHT}" font-family="sans-serif" font-size="12">`,
    // Pages may be dark.
    `<rect width="${WIDTH}" height="${HEIGHT}" fill="#fff"/>`,
    text(
      LEFT,
      24,
      'start',
      'KL divergence from the original; lower is better. The line joins the best files for their size.',
    ),
    ...across.marks,
    ...up.marks,
    `<polyline points="${best.map(({ x, y }) => `${x},${y}`).join(' ')}" fill="none" stroke="#9cc3e0" stroke-width="2"/>`,
    ...labels(dots),
    ...dots.map(({ x, y }) => `<circle cx="${x}" cy="${y}" r="4" fill="#0b62a4"/>`),
    '</svg>\n',
  ].join('\n');
}

interface Axis {
  at(value: number): number;
  readonly marks: readonly string[];
}

function sizeAxis(sizes: readonly number[]): Axis {
  const [name, unit] = Math.max(...sizes) < 1024 ** 3 ? ['MiB', 1024 ** 2] : ['GiB', 1024 ** 3];
  const [least, most] = [Math.min(...sizes) / unit, Math.max(...sizes) / unit];
  const step = SIZE_STEPS.find((each) => most - least <= 8 * each) ?? 1000;
  const first = Math.floor(least / step);
  const steps = Math.floor(most / step) + 1 - first;
  const at = (bytes: number): number =>
    Math.round(LEFT + ((bytes / unit / step - first) / steps) * (RIGHT - LEFT));
  const marks = Array.from({ length: steps + 1 }, (_, index) => {
    const size = Number(((first + index) * step).toFixed(2));
    const x = at(size * unit);
    return line(x, TOP, x, BOTTOM, '#e4e4e4') + text(x, BOTTOM + 18, 'middle', String(size));
  });
  const title = text((LEFT + RIGHT) / 2, BOTTOM + 40, 'middle', `size of the file, ${name}`);
  return { at, marks: [...marks, title] };
}

/** Logarithmic, since each bit divides the error by about four. */
function errorAxis(errors: readonly number[]): Axis {
  const low = DECADES.findLast((each) => each < Math.min(...errors)) ?? DECADES[0];
  const high = DECADES.find((each) => each >= Math.max(...errors)) ?? Math.max(...errors);
  const at = (error: number): number =>
    Math.round(BOTTOM - (Math.log(error / low) / Math.log(high / low)) * (BOTTOM - TOP));
  const marks = DECADES.filter((each) => each >= low && each <= high).map((error) => {
    const y = at(error);
    return line(LEFT, y, RIGHT, y, '#e4e4e4') + text(LEFT - 8, y + 4, 'end', String(error));
  });
  return { at, marks };
}

/** Each name takes the nearest free spot above right or below left of its dot, away from the curve. Names of one size keep the order of their dots. */
function labels(dots: readonly Dot[]): string[] {
  const taken = dots.map(({ x, y }) => ({ from: x - 5, to: x + 5, y }));
  const placed: { x: number; y: number }[] = [];
  return dots
    .toSorted((a, b) => a.y - b.y)
    .map(({ name, x, y }) => {
      const width = name.length * LETTER_WIDTH;
      const right = (by: number) => ({ from: x + by, to: x + by + width, y: y - by });
      const left = (by: number) => ({ from: x - by - width, to: x - by, y: y + by });
      const place =
        [8, 16, 24, 32, 40, 48, 56, 64]
          .flatMap((by) => [right(by), left(by)])
          .filter(
            (each) => each.from > LEFT && each.to < WIDTH && each.y > TOP - 10 && each.y < BOTTOM,
          )
          .filter((each) =>
            placed.every((other) => Math.abs(other.x - x) > LINE_HEIGHT || other.y < each.y),
          )
          .find((each) =>
            taken.every(
              (other) =>
                other.to < each.from ||
                other.from > each.to ||
                Math.abs(other.y - each.y) >= LINE_HEIGHT,
            ),
          ) ?? right(8);
      taken.push(place);
      placed.push({ x, y: place.y });
      const [edge, anchor] = place.from > x ? [place.from, 'start'] : [place.to, 'end'];
      return line(x, y, edge, place.y, '#aaa') + text(edge, place.y + 4, anchor, name);
    });
}

function line(x1: number, y1: number, x2: number, y2: number, colour: string): string {
  return `<line x1="${x1}" y1="${y1}" x2="${x2}" y2="${y2}" stroke="${colour}"/>`;
}

function text(x: number, y: number, anchor: string, label: string): string {
  const plain = label.replace(/[<>&]/g, (mark) => `&#${mark.charCodeAt(0)};`);
  return `<text x="${x}" y="${y}" text-anchor="${anchor}" fill="#222">${plain}</text>`;
}
