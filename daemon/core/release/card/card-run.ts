/**
 * Renders the commands that a reader copies to run a release; each selects exactly the intended file.
 *
 *   rows ──▶ runSection ──▶ Markdown   (card-text.ts fills in the repository)
 */

import {
  codeBlock,
  codeText,
  posixWord,
  printableLines,
} from '../../../../proto/encoding/escape.ts';
import { EXPERT_CACHE_VERSION, withExpertCache } from '../../../../proto/reports/expert-cache.ts';
import type { GpuMemory } from '../../../../proto/requests/requests.ts';
import { sizeText } from '../../../../proto/sizes.ts';
import { byMemory, recommended } from '../../advice/best-file.ts';
import {
  contextOf,
  expertsOnCpu,
  FITS_CONTEXT,
  MACHINES_GB,
  memoryOptions,
  onGpu,
  type Sized,
} from '../../advice/memory.ts';
import { describeOldestLlama, llamaLine, type ModelUse } from '../../advice/model-use.ts';
import { placeFile } from '../../advice/offload.ts';
import { type CardRow, PART_ENDING } from './card-rows.ts';
import { ANY_REPOSITORY as REPOSITORY } from './card-text.ts';

// llama.cpp takes files with such names for companions of a model.
const COMPANION = /mmproj|imatrix|mtp-|eagle3-|dflash-|dspark-/;
const AUTOMATIC_PLACEMENT =
  'llama.cpp splits the file between VRAM and RAM by itself. Leave out `-ngl` and `--cpu-moe`, which turn off its `--fit`.';

export function runSection(
  rows: readonly CardRow[],
  use: ModelUse,
  model: Sized,
  gpu?: GpuMemory,
): string {
  const row = recommended(rows, model);
  if (row === undefined) return '';
  const { cacheType } = row.gpu ?? gpu ?? {};
  const options = memoryOptions(model, contextOf(model, FITS_CONTEXT), cacheType);
  const memory = MACHINES_GB[byMemory(rows, model).indexOf(row)];
  const why = memory === undefined || rows.length === 1 ? '' : `, the best file for ${memory} GB`;
  const [file] = row.files;
  const oldest = describeOldestLlama(model);
  const run = llamaLine(use, remoteArgs(row, rows), options);
  const split = rows.find(({ files }) => files.length > 1);
  return [
    '## Run',
    ...(oldest === undefined ? [] : [`**${oldest}.**`]),
    `These commands use ${row.name}${why}.${othersText(rows, row)}`,
    '[llama.cpp](https://github.com/ggml-org/llama.cpp) downloads the file and runs it:',
    codeBlock('sh', [run]),
    'If your llama.cpp is a single program, write `llama cli` for `llama-cli`, `llama serve` for `llama-server`, and `llama completion` for `llama-completion`.',
    ...(gpu === undefined ? [gpuText(row, model)] : placementTexts(run, row, model, gpu)),
    ...(use === 'chat' || use === 'completion' ? ollamaLines(row, rows, model) : []),
    'In [LM Studio](https://lmstudio.ai), search for the name of this repository, or open this address:',
    codeBlock('text', [`lmstudio://open_from_hf?model=${REPOSITORY}&file=${file}`]),
    'Or download the file first:',
    codeBlock('sh', [downloadLine(row), llamaLine(use, `-m ${posixWord(file)}`, options)]),
    ...(split === undefined || row.files.length > 1
      ? []
      : [
          'Of a file in parts, download all and give llama.cpp the first:',
          codeBlock('sh', [downloadLine(split)]),
        ]),
  ].join('\n\n');
}

/** The options with which llama.cpp downloads this one. */
export function remoteArgs(row: CardRow, rows: readonly CardRow[]): string {
  const which = isTag(row, rows) ? `:${row.name}` : ` --hf-file ${posixWord(row.files[0])}`;
  return `-hf ${REPOSITORY}${which}`;
}

function placementTexts(run: string, row: CardRow, model: Sized, gpu: GpuMemory): string[] {
  const { expertCache } = placeFile(model, row.types, gpu).offload;
  if (expertCache === undefined) return [AUTOMATIC_PLACEMENT];
  return [
    AUTOMATIC_PLACEMENT,
    `From llama.cpp ${EXPERT_CACHE_VERSION} on, it is often faster to keep all experts in RAM and cache them on the card. That takes about ${sizeText(expertCache.ramBytes)} of RAM:`,
    codeBlock('sh', [withExpertCache(run, expertCache)]),
  ];
}

function gpuText(row: CardRow, model: Sized): string {
  const context = contextOf(model, FITS_CONTEXT);
  const memory = sizeText(onGpu(model, row, context).gpuBytes);
  const whole = `With all layers on a GPU, it takes about ${memory} of VRAM.`;
  const split = expertsOnCpu(model, row, context);
  if (split === undefined) return `${whole} ${AUTOMATIC_PLACEMENT}`;
  return `${whole} With the experts in RAM, it takes about ${sizeText(split.gpuBytes)} of VRAM and ${sizeText(split.cpuBytes)} of RAM. ${AUTOMATIC_PLACEMENT}`;
}

/** Programs take the first path that contains a tag, so F16 may find BF16. */
function isTag(row: CardRow, rows: readonly CardRow[]): boolean {
  const tag = row.name.toUpperCase();
  const found = rows.filter(({ files: [file] }) =>
    ['.', '-'].some((end) => file.toUpperCase().includes(tag + end)),
  );
  return found.length === 1 && !COMPANION.test(row.files[0]);
}

function othersText(rows: readonly CardRow[], shown: CardRow): string {
  if (rows.length === 1) return '';
  const exceptions = rows
    .filter((row) => row !== shown && isTag(shown, rows) && !isTag(row, rows))
    .map(({ name, files }) => ` For ${name}, give llama.cpp ${codeText(`--hf-file ${files[0]}`)}.`);
  return ` For another file, replace that name.${exceptions.join('')}`;
}

function ollamaLines(shown: CardRow, rows: readonly CardRow[], model: Sized): string[] {
  const whole = rows.filter(({ files }) => files.length === 1);
  const row = whole.includes(shown) ? shown : recommended(whole, model);
  const limit =
    whole.length < rows.length
      ? ['Ollama cannot pull a file in parts: download them, and join them with `quantd merge`.']
      : [];
  if (row === undefined) return limit;
  // The hub knows types, not the names of a recipe. A type in the model's name also labels its imatrix.
  const isOnce = row.files[0].toUpperCase().split(row.name).length === 2;
  const isLabel = row.name === row.ftype && isOnce && isTag(row, rows);
  const line = `ollama run hf.co/${REPOSITORY}:${isLabel ? row.name : row.files[0]}`;
  return ['With [Ollama](https://ollama.com):', codeBlock('sh', [line]), ...limit];
}

function downloadLine({ files }: CardRow): string {
  const [file] = files;
  const parts = file.includes('/')
    ? file.replace(/\/.*/, '/*')
    : file.replace(PART_ENDING, '-?????-of-*.gguf');
  const which = files.length === 1 ? posixWord(file) : `--include "${parts}"`;
  return `hf download ${REPOSITORY} ${which} --local-dir .`;
}

/** @param format a conversation, as the model's template writes it */
export function chatSection(format: string | undefined): string {
  if (format === undefined) return '';
  return [
    '## Chat format',
    'The files contain the chat template, so programs apply it by themselves. It writes a conversation like this:',
    codeBlock('text', [printableLines(format.trimEnd())]),
  ].join('\n\n');
}
