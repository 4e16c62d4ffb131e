/**
 * Renders the tables that help a reader choose a file.
 *
 *   rows + model ──▶ choiceSection, qualitySection ──▶ Markdown
 */

import { markdownText } from '../../../../proto/encoding/escape.ts';
import type { Figure, FileScore } from '../../../../proto/events/score.ts';
import { memoryArgument } from '../../../../proto/requests/memory-arguments.ts';
import type { GpuMemory } from '../../../../proto/requests/requests.ts';
import { sizeText } from '../../../../proto/sizes.ts';
import { byMemory, usable } from '../../advice/best-file.ts';
import { IQ_OR_K, verdictOf } from '../../advice/choice.ts';
import {
  contextOf,
  expertsOnCpu,
  FITS_CONTEXT,
  MACHINES_GB,
  memoryBytes,
  type Sized,
} from '../../advice/memory.ts';
import { placeFile } from '../../advice/offload.ts';
import { typeAdvice } from '../../advice/type-advice.ts';
import { overflowsOnCpu } from '../../importance/overflow.ts';
import { parseFtype } from '../../recipe/ftypes.ts';
import { PICTURE_FILE, pictureOf } from './card-chart.ts';
import type { CardRow } from './card-rows.ts';

const CONTEXTS = [4096, 32_768];

export function choiceSection(rows: readonly CardRow[], model: Sized, gpu?: GpuMemory): string {
  const showsCpuMoe = gpu === undefined && hasExperts(rows, model);
  const context = contextOf(model, FITS_CONTEXT);
  const hasIq = rows.some(({ ftype }) => ftype.startsWith('IQ'));
  return [
    '## Which file',
    usable(rows).length === 0 ? '' : machineTable(rows, model),
    `Memory is the VRAM of your GPU, or RAM if you run on the CPU. Count only what other programs leave free. The table assumes a context of ${tokensText(context)} tokens.`,
    fileTable(rows, model, showsCpuMoe),
    legendOf(rows),
    "Memory covers the file, the context and llama.cpp's buffers." +
      (showsCpuMoe
        ? ` With \`--cpu-moe\` and a context of ${tokensText(context)}, the GPU needs only the VRAM shown, and the experts take the rest in RAM.`
        : '') +
      (contextOf(model, Infinity) < Math.max(...CONTEXTS)
        ? ` The model's longest context is ${tokensText(contextOf(model, Infinity))} tokens.`
        : ''),
    ...(hasIq ? [IQ_OR_K] : []),
    ...(gpu ? describePlacement(rows, model, gpu) : []),
  ]
    .filter((text) => text !== '')
    .join('\n\n');
}

const SUFFIXES: readonly (readonly [RegExp, string])[] = [
  [
    /^(?!like-).*[_-]MIXR?$/,
    "`_MIX`: about the size of the type in its name, with each tensor's type chosen by a search. It can be slower on a CPU.",
  ],
  [
    /_R$|^(?!like-).*[_-]MIXR$/,
    '`_R`: refined. The same types and size, with the weights rounded so that the output changes less.',
  ],
  [/^(?!like-).*_MIXR$/, '`_MIXR`: both. These files need no special version of llama.cpp.'],
  [/-MIXR$/, '`-MIXR`: both. llama.cpp and Ollama fetch this file if you name no type.'],
  [
    /^like-.*_MIXR$/,
    "`like-…_MIXR`: another file's types, with scaled channels and refined weights.",
  ],
  [
    /_MOE(_R)?$/,
    '`_MOE`: few bits for the experts, and more for the tensors that every token uses.',
  ],
];

function legendOf(rows: readonly CardRow[]): string {
  const used = SUFFIXES.filter(([suffix]) =>
    rows.some(({ name, ftype }) => suffix.test(name) && ftype !== 'MXFP4_MOE'),
  );
  return used.map(([, text]) => `- ${text}`).join('\n');
}

function machineTable(rows: readonly CardRow[], model: Sized): string {
  const best = byMemory(rows, model);
  const lines = [...new Set(best)].map((row) => {
    const sizes = MACHINES_GB.filter((_, index) => best[index] === row);
    if (row === undefined) return [`${sizes.at(-1)} GB or less`, 'none of these files fits', ''];
    const range = sizes.length === 1 ? `${sizes[0]} GB` : `${sizes[0]} to ${sizes.at(-1)} GB`;
    const memory = row === best.at(-1) ? `${sizes[0]} GB or more` : range;
    return [memory, `**${markdownText(row.name)}**`, verdict(row)];
  });
  return tableOf(['free memory', 'use', 'quality'], lines);
}

function fileTable(rows: readonly CardRow[], model: Sized, showsCpuMoe: boolean): string {
  const contexts = [...new Set(CONTEXTS.map((wanted) => contextOf(model, wanted)))];
  const isScored = rows.some(({ score }) => score !== undefined);
  const memories = contexts.map((context) => `memory, ${tokensText(context)} context`);
  const gpu = showsCpuMoe ? ['VRAM with `--cpu-moe`'] : [];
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
      ...contexts.map((context) => sizeText(memoryBytes(model, row, context))),
      ...gpu.map(() =>
        sizeText(expertsOnCpu(model, row, contextOf(model, FITS_CONTEXT))?.gpuBytes ?? 0),
      ),
      ...(figures ?? scores.map(() => '–')),
      verdict(row) + betterText(row, rows),
    ];
  });
  return tableOf(
    ['file', 'size', 'bits per weight', ...memories, ...gpu, ...scores, 'verdict'],
    lines,
  );
}

/** @param usual the card for the files that were not made for one */
function describePlacement(rows: readonly CardRow[], model: Sized, usual: GpuMemory): string[] {
  const memoryText = (bytes: number): string => memoryArgument(bytes).replace(/[GM]B/, ' $&');
  const mixes = rows.flatMap(({ name, gpu }) => {
    if (gpu === undefined) return [];
    const ram = gpu.ramBytes === undefined ? '' : `, and ${memoryText(gpu.ramBytes)} of free RAM`;
    return `**${markdownText(name)}** was made for a graphics card with ${memoryText(gpu.vramBytes)} of VRAM${ram}.`;
  });
  const lines = rows.map(({ name, types, gpu = usual }) => {
    const { gpuBytes, cpuBytes } = placeFile(model, types, gpu).offload;
    const context = gpu.context ?? contextOf(model, FITS_CONTEXT);
    return [
      markdownText(name),
      memoryText(gpu.vramBytes),
      `\`-c ${context}\``,
      sizeText(gpuBytes),
      sizeText(cpuBytes),
    ];
  });
  return [
    '### On a graphics card',
    ...mixes,
    tableOf(['file', 'card', 'context', 'in VRAM', 'in RAM'], lines),
  ];
}

function hasExperts([row]: readonly CardRow[], model: Sized): boolean {
  return row !== undefined && expertsOnCpu(model, row, FITS_CONTEXT) !== undefined;
}

// Headers, and what a mix leaves unused.
const SAME_SIZE = 1.01;

/** Names the best file that is no larger, if it is clearly better. */
function betterText({ bytes, score }: CardRow, rows: readonly CardRow[]): string {
  const [better] = usable(rows)
    .flatMap(({ name, bytes: own, score: its }) =>
      its && own <= SAME_SIZE * bytes ? [{ name, kld: its.all.kld }] : [],
    )
    .toSorted((a, b) => a.kld.value - b.kld.value);
  return score && better && isBelow(better.kld, score.all.kld)
    ? `; prefer ${markdownText(better.name)}`
    : '';
}

function verdict(row: CardRow): string {
  if (overflowsOnCpu(row.overflows)) return '**avoid**: may compute NaN in llama.cpp';
  return qualityText(row) + (row.overflows ? '; may compute NaN on a GPU' : '');
}

function qualityText({ note, score, ftype }: CardRow): string {
  if (note !== undefined) return markdownText(note);
  return score === undefined ? typeAdvice[parseFtype(ftype).name] : verdictOf(score.all.kld.value);
}

/** @param isHuman whether the scores are on the human-written text */
export function qualitySection(rows: readonly CardRow[], isHuman: boolean): string {
  const scored = usable(rows).flatMap(({ name, bytes, score }) =>
    score ? [{ name, bytes, score }] : [],
  );
  const first = scored[0]?.score;
  if (first === undefined) return '';
  const lines = scored.map(({ name, score }) => [
    markdownText(name),
    ...score.kinds.map(({ kld }) => figureText(kld)),
  ]);
  return [
    '## Quality',
    "KL divergence is how far a file's prediction of the next token is from the original's: 0 is the same, less is better. " +
      `Same top token is how often both find the same token most likely. quantd measured both on ${first.all.tokens} tokens${isHuman ? ' of human-written text' : ''}; ± is the standard error.`,
    ...(pictureOf(rows) === undefined ? [] : [`![KL divergence over size](${PICTURE_FILE})`]),
    tableOf(['KL divergence on', ...first.kinds.map(({ kind }) => markdownText(kind))], lines),
    ...scored.flatMap((file) => gainText(file, scored)),
  ].join('\n\n');
}

type Scored = Pick<CardRow, 'name' | 'bytes'> & { readonly score: FileScore };

/** What a mix or refining has gained over the plain type, unless that is within the standard error. */
function gainText({ name, bytes, score }: Scored, all: readonly Scored[]): string[] {
  const base = name.replace(/[_-](MIXR?|R)$/, '');
  const plain = all.find((other) => other.name === base);
  if (plain === undefined || !isBelow(score.all.kld, plain.score.all.kld)) return [];
  const gain = Math.round(100 * (1 - score.all.kld.value / plain.score.all.kld.value));
  // A mix of any size is named after the nearest type.
  const more = Math.round(100 * (bytes / plain.bytes - 1));
  const size =
    more === 0
      ? 'at the same size'
      : `and is ${Math.abs(more)} % ${more > 0 ? 'larger' : 'smaller'}`;
  return [
    `${markdownText(name)} has ${gain} % less KL divergence than ${markdownText(base)}, ${size}.`,
  ];
}

function isBelow(one: Figure, other: Figure): boolean {
  const gap = other.value - one.value;
  return gap > 0 && gap * gap > one.error * one.error + other.error * other.error;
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
