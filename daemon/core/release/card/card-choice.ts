/**
 * Renders the tables that help a reader choose a file.
 *
 *   rows + model ──▶ choiceSection, qualitySection ──▶ Markdown
 */

import { codeBlock, codeText, markdownText, posixWord } from '../../../../proto/encoding/escape.ts';
import type { Figure, FileScore } from '../../../../proto/events/score.ts';
import { cacheOptions } from '../../../../proto/requests/cache-types.ts';
import { memoryArgument } from '../../../../proto/requests/memory-arguments.ts';
import type { GpuMemory } from '../../../../proto/requests/requests.ts';
import { sizeText } from '../../../../proto/sizes.ts';
import { byMemory, usable } from '../../advice/best-file.ts';
import { IQ_OR_K, verdictOf } from '../../advice/choice.ts';
import {
  cacheTypeOf,
  contextOf,
  expertsOnCpu,
  FITS_CONTEXT,
  MACHINES_GB,
  memoryBytes,
  type Sized,
} from '../../advice/memory.ts';
import { placeFile } from '../../advice/offload.ts';
import { perplexityCommands, SOURCE_PLACEHOLDER } from '../../advice/perplexity-commands.ts';
import { typeAdvice } from '../../advice/type-advice.ts';
import { overflowsOnCpu } from '../../importance/overflow.ts';
import { DEFAULT_TYPE, findDefaultFile } from '../../recipe/best.ts';
import { BEST_SUFFIX, MIX_SUFFIX, parseFtype } from '../../recipe/ftypes.ts';
import { PICTURE_FILE, pictureOf } from './card-chart.ts';
import { type CardRow, isUnmeasured } from './card-rows.ts';

const CONTEXTS = [4096, 32_768];

export function choiceSection(rows: readonly CardRow[], model: Sized, gpu?: GpuMemory): string {
  const showsExperts = gpu === undefined && hasExperts(rows, model);
  const context = contextOf(model, FITS_CONTEXT);
  const small = rows.filter(({ bitsPerWeight }) => bitsPerWeight < 4);
  const hasIqAndK = [/^IQ/, /^Q\d_K/].every((kind) => small.some(({ ftype }) => kind.test(ftype)));
  return [
    '## Which file',
    defaultText(rows),
    usable(rows).length === 0 ? '' : machineTable(rows, model),
    `Memory is the VRAM of your GPU, or RAM if you run on the CPU. Count only what other programs leave free. The table assumes a context of ${tokensText(context)} tokens.`,
    fileTable(rows, model, showsExperts),
    legendOf(rows),
    "Memory covers the file, the context and llama.cpp's buffers." +
      (showsExperts
        ? ` If a file exceeds the VRAM, llama.cpp keeps experts in RAM. With all of them there and a context of ${tokensText(context)}, the GPU needs only the VRAM shown.`
        : '') +
      (contextOf(model, Infinity) < Math.max(...CONTEXTS)
        ? ` The model's longest context is ${tokensText(contextOf(model, Infinity))} tokens.`
        : ''),
    ...(hasIqAndK ? [IQ_OR_K] : []),
    ...(gpu ? describePlacement(rows, model, gpu) : []),
  ]
    .filter((text) => text !== '')
    .join('\n\n');
}

const MIX = "about the size of the type in its name. A search has chosen each tensor's type";
const REFINED = 'the weights are rounded so that the output changes less';
const SCALED = 'Its channels are scaled, so LoRA adapters of the original do not fit it.';

// A card shows only those of its files, so none may refer to another.
const SUFFIXES: readonly (readonly [RegExp, string])[] = [
  [/^like-.*_MIXR$/, `\`like-…_MIXR\`: another file's types, and ${REFINED}. ${SCALED}`],
  [/^(?!like-).*_MIX$/, `\`_MIX\`: ${MIX}.`],
  [/^(?!like-).*-MR$/, `\`-MR\`: ${MIX}, and ${REFINED}.`],
  [/^(?!like-).*_MIXR$/, `\`_MIXR\`: ${MIX}, and ${REFINED}. ${SCALED}`],
  [/^(?!like-).*-MIXR$/, `\`-MIXR\`: ${MIX}, and ${REFINED}. ${SCALED}`],
  [
    /_EST$/,
    "`_EST`: about the size of the type in its name. A fixed table and the importance matrix have chosen each tensor's type.",
  ],
  [/_R$/, `\`_R\`: the types and size of the name before it, but ${REFINED}.`],
  [
    /(?<!MXFP4)_MOE(_R)?$/,
    '`_MOE`: few bits for the experts, and more for the tensors that every token uses.',
  ],
];

function legendOf(rows: readonly CardRow[]): string {
  const used = SUFFIXES.filter(([suffix]) => rows.some(({ name }) => suffix.test(name)));
  if (used.length === 0) return '';
  const hasMix = rows.some(({ name }) => MIX_SUFFIX.test(name));
  const speed = hasMix ? ' On a CPU, they can be slower than the type in their name.' : '';
  const lines = used.map(([, text]) => `- ${text}`).join('\n');
  return `${lines}\n\nThese files need no special version of llama.cpp.${speed}`;
}

/** Says what a reader gets without choosing, and what that gains over the ordinary file of its tag. */
function defaultText(rows: readonly CardRow[]): string {
  const name = findDefaultFile(rows.map((row) => row.name));
  const row = rows.find((each) => each.name === name);
  if (row === undefined || row.name === DEFAULT_TYPE) return '';
  const ollama = row.files.length === 1 ? ' and Ollama download' : ' downloads';
  return [
    `llama.cpp${ollama} **${markdownText(row.name)}** unless you name another file.`,
    `LoRA adapters of the original ${row.isScaled ? 'do not fit' : 'fit'} it.`,
    ...trialTexts(row, rows),
  ].join(' ');
}

/** The gains over a plain type that was made only to be scored. If the release has that type, `gainText` states them. */
function trialTexts({ ftype, bytes, score }: CardRow, rows: readonly CardRow[]): string[] {
  const plain = score?.plainKld;
  if (plain === undefined || rows.some(({ name }) => name === ftype)) return [];
  const gains = usable(rows).flatMap(({ name, bytes: own, score: its }) => {
    const isRival = name.replace(BEST_SUFFIX, '') === ftype && own <= SAME_SIZE * bytes;
    if (!isRival || its === undefined || !isBelow(its.all.kld, plain)) return [];
    return `${markdownText(name)} has **${gainPercent(its.all.kld, plain)} % less**`;
  });
  const measured = `An ordinary ${markdownText(ftype)} with the same importance matrix has a KL divergence of ${figureText(plain)}`;
  return [
    gains.length === 0
      ? `${measured}.`
      : `${measured}; at no larger size, ${gains.join(', and ')}.`,
  ];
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

function fileTable(rows: readonly CardRow[], model: Sized, showsExperts: boolean): string {
  const contexts = [...new Set(CONTEXTS.map((wanted) => contextOf(model, wanted)))];
  const isScored = rows.some(({ score }) => score !== undefined);
  const memories = contexts.map((context) => `memory, ${tokensText(context)} context`);
  const gpu = showsExperts ? ['VRAM, experts in RAM'] : [];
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
    const cache = cacheOptions(cacheTypeOf(model, gpu.cacheType));
    return [
      markdownText(name),
      memoryText(gpu.vramBytes),
      `\`${[`-c ${context}`, ...cache].join(' ')}\``,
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
function betterText({ bytes, score, isScaled }: CardRow, rows: readonly CardRow[]): string {
  const [better] = usable(rows)
    .flatMap((row) =>
      row.score && row.bytes <= SAME_SIZE * bytes ? [{ ...row, kld: row.score.all.kld }] : [],
    )
    .toSorted((a, b) => a.kld.value - b.kld.value);
  if (!score || !better || !isBelow(better.kld, score.all.kld)) return '';
  const unless = better.isScaled && !isScaled ? ', unless you add a LoRA adapter' : '';
  return `; prefer ${markdownText(better.name)}${unless}`;
}

function verdict(row: CardRow): string {
  if (overflowsOnCpu(row.overflows)) return '**avoid**: may compute NaN in llama.cpp';
  const unmeasured = isUnmeasured(row) ? '; **not measured**' : '';
  return qualityText(row) + unmeasured + (row.overflows ? '; may compute NaN on a GPU' : '');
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

/** Stands in for the scores of the files whose types come from a table. */
export function unmeasuredSection(rows: readonly CardRow[]): string {
  const unmeasured = rows.filter(isUnmeasured);
  if (unmeasured.length === 0) return '';
  const names = unmeasured.map(({ name }) => markdownText(name)).join(', ');
  const files = unmeasured.map(({ files: [first] }) => posixWord(first));
  return [
    '## Not measured',
    `quantd did not run this model to make or to score ${names}. It chose the types with a table of sensitivities that were measured on other models, so it is not known how much these files gain over the ordinary types.`,
    `llama.cpp can measure them. Take the source as ${codeText(SOURCE_PLACEHOLDER)} and a text of at least 4096 tokens, and compare the lines that begin with ${codeText('Mean KLD')}; less is better:`,
    codeBlock('sh', perplexityCommands(SOURCE_PLACEHOLDER, files)),
  ].join('\n\n');
}

type Scored = Pick<CardRow, 'name' | 'bytes'> & { readonly score: FileScore };

/** What a mix or refining has gained over the plain type, unless that is within the standard error. */
function gainText({ name, bytes, score }: Scored, all: readonly Scored[]): string[] {
  const base = name.replace(MIX_SUFFIX.test(name) ? MIX_SUFFIX : /_R$/, '');
  const plain = all.find((other) => other.name === base);
  if (plain === undefined || !isBelow(score.all.kld, plain.score.all.kld)) return [];
  const gain = gainPercent(score.all.kld, plain.score.all.kld);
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

function gainPercent(own: Figure, plain: Figure): number {
  return Math.round(100 * (1 - own.value / plain.value));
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
