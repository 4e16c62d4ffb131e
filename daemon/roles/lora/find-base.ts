/** Finds and opens the base model of an adapter. */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { exitCodes, FaultError, isOneOf } from '../../../proto/fault.ts';
import { handledFaults } from '../../../proto/handled-faults.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import { remedies, step } from '../../../proto/remedy.ts';
import { checkpointFaults } from '../../core/checkpoint/faults.ts';
import { ADAPTER_FILE } from '../../core/checkpoint/unsupported.ts';
import type { AdapterConfig } from '../../core/lora/adapter-config.ts';
import {
  type BaseCandidates,
  listBaseCandidates,
  listBaseFolders,
} from '../../core/lora/base-name.ts';
import { loraFaults } from '../../core/lora/faults.ts';
import { TrainerFolder } from '../../core/lora/trainer-folder.ts';
import type { Source } from '../../ports/index.ts';
import { openWeights } from '../inputs/open-checkpoint.ts';
import { type Open, openIfPresent } from './loose-files.ts';

const SHOWN_LENGTH_MAX = 300;
const shown = (source: string): string => source.replace(HUB_PREFIX, '').slice(0, SHOWN_LENGTH_MAX);

interface BaseSearch {
  readonly config: AdapterConfig;
  /** The adapter's folder; undefined on a hub. */
  readonly folder: string | undefined;
  readonly given: string | undefined;
  readonly workingDirectory: string | undefined;
}

/** @throws FaultError QD-2234 if the adapter's relative path leads to several models */
export async function findBase(search: BaseSearch, open: Open): Promise<BaseCandidates> {
  const { config, folder, given, workingDirectory } = search;
  if (given !== undefined) return { sources: [given], notices: [] };
  const [first, ...others] = await selectModels(
    listBaseFolders(config, folder, workingDirectory),
    open,
  );
  if (first === undefined) return listBaseCandidates(config, folder);
  if (others.length === 0) return { sources: [first], notices: [] };
  throw new FaultError(loraFaults.base, {
    why: `${shown(config.base)} could be ${[first, ...others].map(shown).join(' or ')}`,
    hint: `name the one that it was trained on, such as --base ${shellWord(first)}`,
  });
}

/** The folders that have a config.json; one that links lead to counts once. */
async function selectModels(folders: readonly string[], open: Open): Promise<string[]> {
  const byRealPath = new Map<string, string>();
  for (const folder of folders) {
    const config = await openIfPresent(`${folder}/config.json`, open);
    const real = config?.path?.('config.json');
    await config?.close();
    if (real !== undefined && !byRealPath.has(real)) byRealPath.set(real, folder);
  }
  return [...byRealPath.values()];
}

/** Opens the first source that exists. */
export async function openBase(
  { sources }: BaseCandidates,
  { config, given }: BaseSearch,
  open: Open,
) {
  for (const name of sources) {
    try {
      return { base: await open(name), name: shown(name) };
    } catch (error) {
      if (!(error instanceof FaultError)) throw error;
      if (isOneOf(error.kind, [handledFaults.sourceMissing])) continue;
      const [repository, revision] = shown(name).split('@');
      const isPinned =
        given === undefined && revision === config.revision && error.kind.exit === exitCodes.input;
      const advice = isPinned
        ? `, at the revision in the key ${config.revisionKey} of ${ADAPTER_FILE}. For its main branch, add --base ${repository}. Otherwise`
        : ' (--base names another)';
      const { hint: own, remedies: known = [] } = error.toMessage();
      const role = `${shown(name)} is the adapter's base model`;
      const detail = {
        ...error.detail,
        hint: `${role}${advice}: ${own}`,
        remedies: [step(role), ...known, remedies.base],
      };
      throw new FaultError(error.kind, detail, { cause: error });
    }
  }
  const stated = shown(given ?? config.base);
  const why = stated === '' ? `${ADAPTER_FILE} does not name it` : `${stated} was not found`;
  throw new FaultError(loraFaults.base, { why });
}

export async function readBase(base: Source, name: string, signal: AbortSignal) {
  const refuse = (why: string): never => {
    throw new FaultError(loraFaults.base, { file: name, why });
  };
  if (base.named !== undefined) refuse('it is a single file, not a checkpoint');
  if (new TrainerFolder(name, await base.list()).isAdapter()) refuse('it is an adapter itself');
  try {
    return await openWeights(base, signal);
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    if (error.kind === checkpointFaults.quantized) refuse(`it is quantized ${error.detail.why}`);
    if (error.kind.exit !== loraFaults.base.exit) throw error;
    const file = [name, error.detail.file].filter(Boolean).join('/');
    throw new FaultError(error.kind, { ...error.detail, file }, { cause: error });
  }
}
