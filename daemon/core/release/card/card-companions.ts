/**
 * Renders the card's sections on companion files, with the commands that use them.
 *
 *   lock ──▶ companionSections ──▶ Markdown about the encoders and the MTP head
 */

import { codeBlock, markdownText, posixWord } from '../../../../proto/encoding/escape.ts';
import type { LockedOutput, PureLock } from '../../../../proto/formats/lockfile.ts';
import { sizeText } from '../../../../proto/sizes.ts';
import type { MemoryOptions } from '../../advice/memory.ts';
import { headFile, isCompanion } from '../../plan/mmproj.ts';
import type { CardRow } from './card-rows.ts';
import { remoteArgs } from './card-run.ts';
import { ANY_REPOSITORY as REPOSITORY } from './card-text.ts';

export function companionSections(
  { model, outputs }: Pick<PureLock, 'model' | 'outputs'>,
  row: CardRow | undefined,
  rows: readonly CardRow[],
  { server, other }: MemoryOptions,
): string[] {
  if (row === undefined) return [];
  const args = {
    remote: `${remoteArgs(row, rows)} ${server}`,
    local: `-m ${posixWord(row.files[0])} ${server}`,
    mtmd: `-m ${posixWord(row.files[0])} ${other}`,
  };
  const head = outputs.find(({ file }) => file === headFile(model.name));
  const encoders = outputs.filter((each) => each !== head && isCompanion(each.file, model.name));
  return [mmprojSection(encoders, args), head === undefined ? '' : headSection(head, args)];
}

/** The options that name the model and limit its memory: for llama-server, and for llama-mtmd-cli. */
interface ModelArgs {
  readonly remote: string;
  readonly local: string;
  readonly mtmd: string;
}

function mmprojSection(
  encoders: readonly LockedOutput[],
  { remote, local, mtmd }: ModelArgs,
): string {
  const [first] = encoders;
  if (first === undefined) return '';
  const has = (tensor: string): boolean => first.tensors.some(([name]) => name === tensor);
  const inputs = [
    has('v.patch_embd.weight') && { name: 'pictures', option: '--image picture.png' },
    has('mm.a.input_projection.weight') && { name: 'sound', option: '--audio sound.wav' },
  ].filter((input) => input !== false);
  const names = inputs.map(({ name }) => name).join(' and ');
  const file = posixWord(first.file);
  return [
    `## With ${names}`,
    `For ${names} the model needs a second file, which fits every type above and takes its own size in memory: ` +
      `${encoders.map(link).join(' or ')}. LM Studio takes it if it lies beside the model. llama.cpp downloads it by itself:`,
    codeBlock('sh', [`llama-server ${remote}`]),
    'Or with files that you have downloaded:',
    codeBlock('sh', [
      downloadLine(first),
      ...inputs.map(
        ({ option }) =>
          `llama-mtmd-cli ${mtmd} --mmproj ${file} --jinja ${option} -p "Describe this."`,
      ),
    ]),
    'The single program `llama` has no `mtmd-cli`, so use its server:',
    codeBlock('sh', [`llama serve ${local} --mmproj ${file}`]),
  ].join('\n\n');
}

function headSection(head: LockedOutput, { remote, local }: ModelArgs): string {
  const draft = '--spec-type draft-mtp';
  return [
    '## With a draft head',
    `${link(head)} proposes the next tokens and the model checks them, which can make answers faster. ` +
      'It fits every type above, and is of no use alone. llama.cpp of June 2026 or later downloads it by itself:',
    codeBlock('sh', [`llama-server ${remote} ${draft}`]),
    'Or with files that you have downloaded:',
    codeBlock('sh', [
      downloadLine(head),
      `llama-server ${local} -md ${posixWord(head.file)} ${draft}`,
    ]),
  ].join('\n\n');
}

function link({ file, bytes }: LockedOutput): string {
  return `[${markdownText(file)}](${file}) (${sizeText(bytes)})`;
}

function downloadLine({ file }: LockedOutput): string {
  return `hf download ${REPOSITORY} ${posixWord(file)} --local-dir .`;
}
