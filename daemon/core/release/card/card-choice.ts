/**
 * Renders the tables that help a reader choose a file.
 *
 *   rows + model ──▶ choiceSection, qualitySection ──▶ Markdown
 */

import { markdownText } from '../../../../proto/encoding/escape.ts';
import type { Figure, FileScore } from '../../../../proto/events/score.ts';
import { bestWithin, IQ_OR_K, verdictOf } from '../../advice/choice.ts';
import {
  contextOf,
  FITS_CONTEXT,
  MACHINES_GB,
  memoryBytes,
  type Sized,
} from '../../advice/memory.ts';
import { typeAdvice } from '../../advice/type-advice.ts';
import { sizeText } from '../../estimate/size-text.ts';
import { parseFtype } from '../../recipe/ftypes.ts';
import { refinedName } from '../../recipe/refined.ts';
import { PICTURE_FILE, pictureOf } from './card-chart.ts';
import type { CardRow } from './card-rows.ts';

const CONTEXTS = [4096, 32_768];

export function choiceSection(rows: readonly CardRow[], model: Sized): string {
  const context = contextOf(model, FITS_CONTEXT);
  const hasIq = rows.some(({ ftype }) => ftype.startsWith('IQ'));
  return [
    '## Which file',
    machineTable(rows, model, context),
    `That is with a context of ${tokensText(context)} tokens. Count only the memory that your system and other programs leave free.`,
    fileTable(rows, model),
    "Memory is the file, the context and llama.cpp's own needs, without a graphics card." +
      (contextOf(model, Infinity) < Math.max(...CONTEXTS)
        ? ` The model's longest context is ${tokensText(contextOf(model, Infinity))} tokens.`
        : ''),
    ...(hasIq ? [IQ_OR_K] : []),
  ].join('\n\n');
}

function machineTable(rows: readonly CardRow[], model: Sized, context: number): string {
  const files = rows.map((row) => ({
    ...row,
    memoryBytes: memoryBytes(model, row.bytes, context),
    divergence: row.score?.all.kld.value,
  }));
  const best = MACHINES_GB.map((size) => bestWithin(files, size * 1024 ** 3));
  const lines = [...new Set(best)].map((row) => {
    const sizes = MACHINES_GB.filter((_, index) => best[index] === row);
    if (row === undefined) return [`${sizes.at(-1)} GB or less`, 'none of these files fits', ''];
    const range = sizes.length === 1 ? `${sizes[0]} GB` : `${sizes[0]} to ${sizes.at(-1)} GB`;
    const memory = row === best.at(-1) ? `${sizes[0]} GB or more` : range;
    return [memory, `**${markdownText(row.name)}**`, verdict(row)];
  });
  return tableOf(['free memory', 'take', ''], lines);
}

function fileTable(rows: readonly CardRow[], model: Sized): string {
  const contexts = [...new Set(CONTEXTS.map((wanted) => contextOf(model, wanted)))];
  const isScored = rows.some(({ score }) => score !== undefined);
  const memories = contexts.map((context) => `memory, ${tokensText(context)} context`);
  const scores = isScored ? ['KL divergence', 'same top token'] : [];
  const lines = rows.map((row) => {
    const { name, files, bytes, bitsPerWeight, score } = row;
    const figures = score && [
      figureText(score.all.kld),
      `${(100 * score.all.sameTop.value).toFixed(1)} %`,
    ];
    return [
      `[${markdownText(name)}](${files[0]})${files.length === 1 ? '' : `, ${files.length} parts`}`,
      sizeText(bytes),
      bitsPerWeight.toFixed(2),
      ...contexts.map((context) => sizeText(memoryBytes(model, bytes, context))),
      ...(figures ?? scores.map(() => '–')),
      verdict(row),
    ];
  });
  return tableOf(['file', 'size', 'bits per weight', ...memories, ...scores, 'verdict'], lines);
}

function verdict({ note, score, ftype }: CardRow): string {
  if (note !== undefined) return markdownText(note);
  return score === undefined ? typeAdvice[parseFtype(ftype).name] : verdictOf(score.all.kld.value);
}

export function qualitySection(rows: readonly CardRow[]): string {
  const scored = rows.flatMap(({ name, score }) => (score ? [{ name, score }] : []));
  const first = scored[0]?.score;
  if (first === undefined) return '';
  const lines = scored.map(({ name, score }) => [
    markdownText(name),
    ...score.kinds.map(({ kld }) => figureText(kld)),
  ]);
  return [
    '## Quality',
    "KL divergence is how far a file's prediction of the next token is from the original's: 0 is the same, less is better. " +
      `Same top token is how often both find the same token most likely. quantd measured both on ${first.all.tokens} tokens; ± is the standard error.`,
    ...(pictureOf(rows) === undefined ? [] : [`![KL divergence over size](${PICTURE_FILE})`]),
    tableOf(['KL divergence on', ...first.kinds.map(({ kind }) => markdownText(kind))], lines),
    ...scored.flatMap((plain) => gainText(plain, scored)),
  ].join('\n\n');
}

type Scored = { readonly name: string; readonly score: FileScore };

/** What refining has done for an output, if it has a twin. */
function gainText({ name, score }: Scored, all: readonly Scored[]): string[] {
  const twin = all.find((other) => other.name === refinedName(name));
  if (twin === undefined || score.all.kld.value === 0) return [];
  const change = Math.round(100 * (twin.score.all.kld.value / score.all.kld.value - 1));
  const amount = `${Math.abs(change)} % ${change > 0 ? 'more' : 'less'}`;
  return [`${markdownText(twin.name)} has ${amount} KL divergence than ${markdownText(name)}.`];
}

function figureText({ value, error }: Figure): string {
  const digits = value < 0.01 ? 4 : value < 1 ? 3 : 2;
  return `${value.toFixed(digits)} ± ${error.toFixed(digits)}`;
}

function tokensText(tokens: number): string {
  return tokens % 1024 === 0 ? `${tokens / 1024}k` : String(tokens);
}

function tableOf(head: readonly string[], lines: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.join(' | ')} |`;
  return [line(head), `${'|---'.repeat(head.length)}|`, ...lines.map(line)].join('\n');
}
