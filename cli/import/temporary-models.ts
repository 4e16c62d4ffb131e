/** Names the models that an import tries out in Ollama, and deletes those that an earlier import could not. */

import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { codeOf } from '../../proto/system-faults.ts';
import { type OllamaApi, OllamaError } from './ollama-api.ts';

// Several machines may import into one Ollama.
const PREFIX = `quantd-import-${createHash('sha256').update(hostname()).digest('hex').slice(0, 8)}`;

export function nameTemporaryModel(pid = process.pid): string {
  return `${PREFIX}-${pid}`;
}

/** An import leaves a model of full size behind if Ollama quits meanwhile. */
export async function deleteAbandonedModels(api: OllamaApi): Promise<void> {
  try {
    for (const name of await api.listModels()) {
      const pid = new RegExp(`^${PREFIX}-(\\d+)`).exec(name)?.[1];
      if (pid !== undefined && !isRunning(Number(pid))) await api.delete(name);
    }
  } catch (error) {
    // Another import may have deleted it first.
    if (!(error instanceof OllamaError)) throw error;
  }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return codeOf(error) === 'EPERM';
  }
}
