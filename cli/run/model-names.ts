/** Keeps the models of one command from writing the same files. */

import { readFileSync } from 'node:fs';
import { basename } from 'node:path';
import { FaultError } from '../../proto/fault.ts';
import type { QuantizeRequest, ReleaseRequest, RunRequest } from '../../proto/requests/requests.ts';
import { commandFaults } from '../faults.ts';
import { UNNAMED } from '../gguf-names.ts';
import { pathText } from '../path-text.ts';
import { join } from '../system/paths.ts';

type NamedRequest = QuantizeRequest | ReleaseRequest;

const STEP_FOLDER = /\/(?:checkpoint|ckpt|epoch|(?:global_?)?step)[-_]?(\d+)$/i;

/**
 * Checkpoints of one training run share a name, so each gets its step as a suffix.
 * @param models the name that the daemon has found for each request
 * @throws FaultError if models share a name even then
 */
export function separateNames(
  requests: readonly RunRequest[],
  models: readonly (string | undefined)[],
): RunRequest[] {
  const sources = new Map<string, string>();
  return requests.map((request, at) => {
    const model = models[at];
    if (model === undefined || (request.kind !== 'quantize' && request.kind !== 'release'))
      return request;
    const isShared = models.indexOf(model) !== models.lastIndexOf(model);
    const name = isShared ? nameWithStep(request, model) : undefined;
    const other = sources.get(name ?? model);
    if (other !== undefined && other !== request.source) {
      throw new FaultError(commandFaults.badUsage, {
        why: `${pathText(other)} and ${pathText(request.source)} are both called ${name ?? model}`,
        hint: 'give each its own command, with --name or another --out',
      });
    }
    sources.set(name ?? model, request.source);
    return name === undefined ? request : { ...request, name };
  });
}

function nameWithStep(request: NamedRequest, model: string): string | undefined {
  const step = STEP_FOLDER.exec(request.source)?.[1];
  if (step === undefined) return undefined;
  return `${(model === UNNAMED && readBaseName(request)) || model}-step${step}`;
}

/** The daemon has accepted this config already. */
function readBaseName({ source, base }: NamedRequest): string | undefined {
  try {
    const config = JSON.parse(readFileSync(join(source, 'adapter_config.json'), 'utf8'));
    return basename(base ?? config.base_model_name_or_path).replace(/@.*/, '');
  } catch {
    return undefined;
  }
}
