/** Reads the Pooling module of sentence-transformers, which turns the vectors of a text's tokens into one. */

import { FaultError } from '../../../../proto/fault.ts';
import { step } from '../../../../proto/remedy.ts';
import { isModuleConfig, type SentenceModule } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import { checkpointFaults } from '../../checkpoint/faults.ts';
import { modelFaults } from '../faults.ts';
import { quoted } from '../quoted.ts';

/** `<architecture>.pooling_type`. */
export const poolingTypes = { mean: 1, cls: 2, lasttoken: 3, rank: 4 } as const;

/** Older files have a flag for each mode. */
const MODE_FLAGS: Readonly<Record<string, string>> = {
  pooling_mode_cls_token: 'cls',
  pooling_mode_max_tokens: 'max',
  pooling_mode_mean_tokens: 'mean',
  pooling_mode_mean_sqrt_len_tokens: 'mean_sqrt_len_tokens',
  pooling_mode_weightedmean_tokens: 'weightedmean',
  pooling_mode_lasttoken: 'lasttoken',
};

export function findPooling(modules: readonly SentenceModule[] = []): SentenceModule | undefined {
  return modules.find(({ type }) => type === 'Pooling');
}

export function listPoolingModes(pooling: SentenceModule | undefined): string[] {
  const { config = {} } = pooling ?? {};
  const { pooling_mode: named } = config;
  if (named !== undefined)
    return [named].flat().map((mode) => (typeof mode === 'string' ? mode : JSON.stringify(mode)));
  return Object.entries(MODE_FLAGS).flatMap(([flag, mode]) => (config[flag] === true ? mode : []));
}

/** @throws FaultError QD-2307 */
export function readPoolingType(pooling: SentenceModule | undefined): number {
  const modes = listPoolingModes(pooling);
  const mode = modes.length === 0 ? 'mean' : modes.join(' and ');
  if (mode === 'mean' || mode === 'cls' || mode === 'lasttoken') return poolingTypes[mode];
  throw new FaultError(modelFaults.unsupportedConfig, {
    file: `${pooling?.path}/config.json`,
    why: `llama.cpp cannot pool by ${quoted(mode)}`,
    hint: 'use sentence-transformers; or set "pooling_mode": "mean" in a copy, run llama-server with --pooling none, and pool the vectors of the tokens in your program',
    remedies: [step('use this model with sentence-transformers')],
  });
}

/** Rejects a module that would silently be read as mean pooling. @throws FaultError QD-2206 */
export function checkPooling({ path, config }: SentenceModule): void {
  const file = `${path}/config.json`;
  if (path !== '' && !isModuleConfig(file)) {
    throw new FaultError(checkpointFaults.keyWrong, {
      file: 'modules.json',
      key: 'path',
      why: `quantd reads only numbered folders, not ${quoted(path)}`,
      remedies: [step('rename the folder to 1_Pooling, also in modules.json')],
    });
  }
  const reader = new ConfigReader(file, config);
  for (const flag of [...Object.keys(MODE_FLAGS), 'include_prompt'])
    reader.boolean(flag, { default: false });
}
