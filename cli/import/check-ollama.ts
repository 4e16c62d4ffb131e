/** The area `ollama` of `quantd doctor`. */

import { existsSync } from 'node:fs';
import { delimiter } from 'node:path';
import { FaultError } from '../../proto/fault.ts';
import { type Finding, fine, found } from '../../proto/reports/doctor.ts';
import { join } from '../system/paths.ts';
import { system } from '../system/system.ts';
import { hasJinja, isOlder, OLDEST } from './ollama.ts';
import { OllamaApi, parseOllamaHost } from './ollama-api.ts';

const TIMEOUT_MS = 5000;

export async function checkOllama(): Promise<Finding[]> {
  const { OLLAMA_HOST: host, PATH = '' } = process.env;
  if (
    !host &&
    !PATH.split(delimiter).some((folder) =>
      existsSync(join(folder, system.executableName('ollama'))),
    )
  )
    return [fine('not in PATH, and OLLAMA_HOST is not set; only --ollama needs it')];
  try {
    const version = await OllamaApi.readVersion(parseOllamaHost(host), TIMEOUT_MS);
    if (isOlder(version, OLDEST)) {
      const text = `Ollama ${version} is too old: --ollama needs ${OLDEST} or newer`;
      return [found('ollama-old', text, { hint: 'upgrade Ollama' })];
    }
    return [fine(`version ${version}${hasJinja(version) ? '' : '; tool calling may need 0.30'}`)];
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    const { what, why, hint } = error.toMessage();
    return [found('ollama-stopped', `${what}: ${why}`, { hint })];
  }
}
