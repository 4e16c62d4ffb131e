// @ts-check
// Draws the manual's chart from the first table of docs/benchmarks.md: KL divergence against size, for each model.
//   node scripts/quality-chart.mjs            writes docs/quality.svg
//   node scripts/quality-chart.mjs --print    prints it instead
import { readFileSync, writeFileSync } from 'node:fs';

/** @typedef {{ model: string, size: string, series: string, megabytes: number, kld: number }} Row */

/** By the table's column `made by`. */
const SERIES = [
  { name: 'plain', label: 'llama.cpp’s types', color: '#777' },
  { name: '`--best`', label: 'quantd --best', color: '#0a62c9' },
  { name: '`--best`, `tune`', label: '--best, then quantd tune', color: '#d9590b' },
];
const [PANEL_WIDTH, HEIGHT] = [380, 320];
// The edges of a plot within its panel.
const [LEFT, RIGHT, TOP, BOTTOM] = [52, 364, 78, 276];
const KLD_TICKS = [0.02, 0.05, 0.1, 0.2, 0.5];
const [KLD_MIN, KLD_MAX] = [0.016, 0.7];
const MEGABYTES_STEP = 100;

/** An empty cell repeats the one above it. @param {string} page @returns {Row[]} */
function readRows(page) {
  const [table = ''] = /^\|.*?\n\n/ms.exec(page) ?? [];
  /** @type {string[]} */
  let above = [];
  return table
    .trim()
    .split('\n')
    .slice(2)
    .map((line) => {
      const cells = line.split('|').slice(1, -1);
      above = cells.map((cell, column) => cell.trim() || (above[column] ?? ''));
      const [model = '', size = '', series = '', megabytes = '', kld = ''] = above;
      return { model, size, series, megabytes: Number(megabytes), kld: Number.parseFloat(kld) };
    });
}

/** @param {number} x @param {number} y @param {string | number} content */
const text = (x, y, content, attributes = '') =>
  `<text x="${x}" y="${y}"${attributes && ` ${attributes}`}>${content}</text>`;

/** @param {number} x @param {number} y @param {string} color */
const dot = (x, y, color) => `<circle cx="${x}" cy="${y}" r="4" fill="${color}"/>`;

/** @param {string} model @param {Row[]} rows @returns {string[]} */
function drawPanel(model, rows) {
  const steps = rows.map(({ megabytes }) => megabytes / MEGABYTES_STEP);
  const [first, last] = [Math.floor(Math.min(...steps) - 0.2), Math.ceil(Math.max(...steps) + 0.2)];
  const toX = (/** @type {number} */ megabytes) =>
    Math.round(LEFT + ((megabytes / MEGABYTES_STEP - first) / (last - first)) * (RIGHT - LEFT));
  const toY = (/** @type {number} */ kld) =>
    Math.round(BOTTOM - (Math.log(kld / KLD_MIN) / Math.log(KLD_MAX / KLD_MIN)) * (BOTTOM - TOP));
  const sizeTicks = Array.from(
    { length: last - first + 1 },
    (_, at) => (first + at) * MEGABYTES_STEP,
  );
  const curves = SERIES.flatMap(({ name, color }) => {
    const own = rows.filter(({ series }) => series === name);
    const points = own.map(({ megabytes, kld }) => `${toX(megabytes)},${toY(kld)}`).join(' ');
    return [
      `<polyline points="${points}" fill="none" stroke="${color}" stroke-width="2"/>`,
      ...own.map(({ megabytes, kld }) => dot(toX(megabytes), toY(kld), color)),
    ];
  });
  const plain = rows.filter(({ series }) => series === SERIES[0]?.name);
  return [
    text(LEFT, TOP - 10, model, 'font-weight="bold"'),
    ...KLD_TICKS.flatMap((kld) => [
      `<path d="M${LEFT} ${toY(kld)}H${RIGHT}" stroke="#e4e4e4"/>`,
      text(LEFT - 8, toY(kld) + 4, kld, 'text-anchor="end"'),
    ]),
    ...sizeTicks.map((size) => text(toX(size), BOTTOM + 16, size, 'text-anchor="middle"')),
    text((LEFT + RIGHT) / 2, BOTTOM + 34, 'file size, MB', 'text-anchor="middle"'),
    ...curves,
    ...plain.map(({ size, megabytes, kld }) => text(toX(megabytes) - 8, toY(kld) - 9, size)),
  ];
}

/** @param {Row[]} rows */
function drawChart(rows) {
  const models = [...new Set(rows.map(({ model }) => model))];
  const width = models.length * PANEL_WIDTH;
  const panels = models.flatMap((model, at) => [
    `<g transform="translate(${at * PANEL_WIDTH})">`,
    ...drawPanel(
      model,
      rows.filter((row) => row.model === model),
    ),
    '</g>',
  ]);
  const legend = SERIES.flatMap(({ label, color }, at) => [
    dot(20 + 140 * at, 39, color),
    text(30 + 140 * at, 43, label),
  ]);
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${HEIGHT}" width="${width}" font-family="sans-serif" font-size="12" fill="#333">`,
    // Pages may be dark.
    `<rect width="${width}" height="${HEIGHT}" fill="#fff"/>`,
    text(
      16,
      22,
      'KL divergence from the original model (log scale; lower is better)',
      'font-size="14"',
    ),
    ...legend,
    ...panels,
    '</svg>\n',
  ].join('\n');
}

const docs = new URL('../docs/', import.meta.url);
const chart = drawChart(readRows(readFileSync(new URL('benchmarks.md', docs), 'utf8')));
if (process.argv.includes('--print')) process.stdout.write(chart);
else writeFileSync(new URL('quality.svg', docs), chart);
