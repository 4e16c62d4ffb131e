/** Tells the user what to pass instead of a folder or repository that has only GGUFs. */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError } from '../../../proto/fault.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import {
  findPreciseFile,
  findTagged,
  joinNames,
  listModelFiles,
  nameInRepository,
} from '../../../proto/published-names.ts';
import { type Remedy, toHint } from '../../../proto/remedy.ts';
import { checkpointFaults } from './faults.ts';

export interface GgufFolder {
  /** The repository, or the path of the folder. */
  readonly name: string;
  readonly isRepository: boolean;
  readonly files: readonly string[];
}

/** Whether opening a folder as a checkpoint has failed because its weights are GGUFs, maybe in subfolders. */
export function hasOnlyGgufs(error: unknown, { files }: GgufFolder): boolean {
  const { alreadyGguf, noTensorFiles } = checkpointFaults;
  const hasNoCheckpoint =
    error instanceof FaultError && (error.kind === alreadyGguf || error.kind === noTensorFiles);
  return hasNoCheckpoint && files.some((file) => file.endsWith('.gguf'));
}

/** @param card the front matter of the folder's README.md */
export function offerSources(folder: GgufFolder, card: unknown): FaultError {
  const checkpoint = findCheckpoint(card);
  const precise = findPreciseFile(folder.files);
  const offers: Remedy[] = [];
  if (checkpoint !== undefined)
    offers.push({
      kind: 'source',
      source: checkpoint,
      label: 'the checkpoint that its card names',
    });
  if (precise !== undefined)
    offers.push({
      kind: 'source',
      source: nameOf(folder, precise),
      label: 'its most precise file',
    });
  return new FaultError(checkpointFaults.alreadyGguf, {
    why: describeFiles(folder),
    ...(offers.length > 0 && { hint: toHint(offers, shellWord), remedies: offers }),
  });
}

/** For a command that takes any one GGUF. Undefined if the folder has no model in that format. */
export function offerFiles(folder: GgufFolder): { why: string; hint: string } | undefined {
  const [example] = [...findTagged(folder.files, 'latest'), ...listModelFiles(folder.files)];
  if (example === undefined) return undefined;
  const hint = `name one of them: ${shellWord(nameOf(folder, example))}`;
  return { why: describeFiles(folder), hint };
}

function describeFiles({ files }: GgufFolder): string {
  const models = listModelFiles(files);
  const ggufs = files.filter((file) => file.endsWith('.gguf'));
  return `it has ${joinNames(models.length > 0 ? models : ggufs)}`;
}

function nameOf({ name, isRepository, files }: GgufFolder, file: string): string {
  return isRepository ? nameInRepository(name, file, files) : `${name}/${file}`;
}

/** The base of a fine-tune or a merge is another model. */
function findCheckpoint(card: unknown): string | undefined {
  const head: Record<string, unknown> = { ...(typeof card === 'object' && card) };
  const { base_model: bases, base_model_relation: relation = 'quantized' } = head;
  const [base, second] = [bases].flat();
  if (typeof base !== 'string' || second !== undefined || relation !== 'quantized')
    return undefined;
  return parseHubName(base)?.repository;
}
