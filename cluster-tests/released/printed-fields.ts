/**
 * Lists the JSON fields that real commands print, nested ones included.
 *
 * promise.ts compares declared types, so it cannot see that an optional field is no longer printed.
 */

import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';

/** By command: paths such as `mix.finalists[].kld.value`. */
export type PrintedFields = Readonly<Record<string, readonly string[]>>;

const COMMANDS = [
  'quantize MODEL --name M --type Q3_K_M --best --chunks 2 --ctx 64 --score-chunks 1 --out best',
  'release MODEL --name M --type Q4_0 --calibration default --chunks 2 --ctx 64 --score-chunks 1 --out .',
  'verify M-GGUF',
  'inspect M-GGUF/M-Q4_0.gguf',
  'tune MODEL M-GGUF/M-Q4_0.gguf --steps 8 --ctx 64 --score-chunks 2 --out tuned.gguf',
  'plan MODEL --type Q4_K_M',
  'choose MODEL --fits 1GB',
];
// These depend on the speed and the load of the machine.
const UNSTABLE = /^(progress|notice)\.|slowdown/;

/** @param program the `cli/quantd` of some version */
export async function listPrintedFields(program: string, fixtures: string): Promise<PrintedFields> {
  const cwd = await mkdtemp(join(tmpdir(), 'quantd-fields-'));
  const env = { ...process.env, QUANTD_DATA: join(cwd, 'data'), QUANTD_SCORE_CHUNKS: undefined };
  const model = join(fixtures, 'published', 'qwen3');
  const fields: Record<string, string[]> = {};
  try {
    for (const command of COMMANDS) {
      const args = command.split(' ').map((word) => (word === 'MODEL' ? model : word));
      const { stdout } = await promisify(execFile)(program, [...args, '--json'], { cwd, env });
      const events = stdout
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line));
      const paths = events.flatMap((event) => listPaths(event, event.type));
      fields[command] = [...new Set(paths)].filter((path) => !UNSTABLE.test(path)).sort();
    }
  } finally {
    await rm(cwd, { recursive: true, force: true, maxRetries: 5 });
  }
  return fields;
}

function listPaths(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return [path, ...value.flatMap((item) => listPaths(item, `${path}[]`))];
  if (typeof value !== 'object' || value === null) return [path];
  return Object.entries(value).flatMap(([key, field]) => listPaths(field, `${path}.${key}`));
}
