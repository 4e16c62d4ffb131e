/**
 * Goal: the commands of the manual succeed.
 * Method: a shell runs those of each page in order, with a tiny model, the files that they name, and a loopback hub.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import { launcher, root } from '../support/built.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch } from '../support/quantd.ts';

const MODEL = join(root, 'fixtures/published/gemma4-moe-vision');
const read = (file: string): string => readFileSync(join(root, file), 'utf8');

// These need other machines, a network, systemd, Ollama or LM Studio, or never end. They have tests of their own.
const ELSEWHERE =
  /^quantd (up|join|invite|revoke|leave|limits|pause|resume|retry|upgrade|dashboard|service|logs -f)\b|--ollama|--lm-studio/;

/** The indented commands of a page, and those in a column of a table. */
function commandsOf(page: string): string[] {
  const found = read(`docs/${page}`).matchAll(/^ {4}(quantd .*)$|\| `(quantd [^`]+)`(?= \(| \|)/gm);
  return [...found]
    .map(([, line, cell]) => (line ?? cell ?? '').replace(/\s+# .*/, ''))
    .filter((command) => !ELSEWHERE.test(command));
}

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
const at = (name: string): string => join(scratch.path, name);

async function shell(command: string): Promise<void> {
  const environment = { QUANTD_DATA: at('data'), HF_ENDPOINT: hub.url, HF_TOKEN: TOKEN };
  const define = `quantd() { "${process.execPath}" "${launcher}" "$@"; }`;
  await promisify(execFile)('sh', ['-c', `${define}; ${command}`], {
    cwd: at('work'),
    env: { ...process.env, ...environment, HF_HOME: at('hf') },
  });
}

/** A detached run would still be writing when the next test deletes its folder. */
async function untilIdle(): Promise<void> {
  const client = new Client(at('data/api.sock'));
  const expectIdle = async () => expect((await client.status()).runs).toEqual([]);
  await vi.waitFor(expectIdle, { timeout: 120_000, interval: 100 });
}

/** Fills in the placeholders, and shortens the calibration and the scored text. */
function runnable(command: string): string {
  const calibrates =
    /--(best|refine|size|calibration)\b|_R\b|imatrix SOURCE|^quantd (score|release(?!.*none)) /.test(
      command,
    );
  return (command + (calibrates ? ' --chunks 4 --ctx 64' : ''))
    .replace(/^quantd tune .*/, '$& --steps 2 --ctx 64 --score-chunks 1')
    .replace('15GiB', `${statSync(at('files/FILE.gguf')).size}`)
    .replace('<Model>', 'SOURCE')
    .replace(/(?<=reproduce )(?=quantd\.lock)/, 'RELEASE/')
    .replace(/\bRELEASE\b/, 'DIR/SOURCE-GGUF')
    .replace(/^quantd update (?!--check).*/, '$& --yes')
    .replace(/--notify '.*'/, '--notify true')
    .replace('--repo org/name', '--repo org/published')
    .replace('--spot N', '--spot 2')
    .replace('a.gguf,b.dat', 'GGUF/imatrix.gguf,b.dat')
    .replace(/(?<=cancel )12/, '--all');
}

beforeAll(async () => {
  scratch = await makeScratch('manual');
  hub = await startHub();
  cpSync(MODEL, at('work/SOURCE'), { recursive: true });
  cpSync(join(root, 'fixtures/adapters/gemma4-lora'), at('work/my-adapter'), { recursive: true });
  await startDaemon(['up'], { data: at('data') });
  const text = read('fixtures/evaluation.txt');
  for (const file of ['a.txt', 'b.txt']) writeFileSync(at(`work/${file}`), text + file);
  writeFileSync(at('work/chats.jsonl'), read('fixtures/data-sets/chats.jsonl').repeat(20));
  writeFileSync(at('work/my.toml'), /```toml\n(.*?)```/s.exec(read('docs/recipe.md'))?.[1] ?? '');
  writeFileSync(at('work/template.jinja'), '{{ messages }}');
  await shell(`set -e
    quantd quantize SOURCE --type Q4_K_M --name name --out GGUF --calibration default --chunks 2
    for file in FILE a b download; do cp GGUF/name-Q4_K_M.gguf $file.gguf; done
    quantd quantize SOURCE --type Q8_0 --name NAME --out published
    cp FILE.gguf published/NAME-UD-Q4_K_XL.gguf
    quantd imatrix SOURCE --chunks 2 --out GGUF/imatrix.gguf
    quantd imatrix SOURCE --chunks 3 --format dat --out b.dat`);
  cpSync(at('work'), at('files'), { recursive: true });
  const revisions = ['main', 'v1.0'];
  for (const name of ['org/name', 'org/one', 'org/two', 'Qwen/Qwen3-235B-A22B'])
    hub.serve(await directoryRepository(MODEL, { name, revisions }));
  for (const name of ['org/name-GGUF', 'other/name-GGUF'])
    hub.serve(await directoryRepository(at('files/GGUF'), { name }));
  hub.serve(await directoryRepository(at('files/published'), { name: 'unsloth/NAME-GGUF' }));
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

const pages = readdirSync(join(root, 'docs')).filter(
  (page) => page.endsWith('.md') && page !== 'commands.md' && commandsOf(page).length > 0,
);

test('the manual contains commands to test', () => {
  expect(pages.flatMap(commandsOf).length).toBeGreaterThan(50);
});

describe.each(pages)('%s', (page) => {
  beforeAll(() => {
    rmSync(at('work'), { recursive: true });
    cpSync(at('files'), at('work'), { recursive: true });
  });

  test.each(commandsOf(page))('%s', async (command) => {
    if (!/^quantd (publish|update|verify|reproduce)/.test(command))
      rmSync(at('work/DIR'), { recursive: true, force: true });
    else if (!existsSync(at('work/DIR')))
      await shell(runnable('quantd release SOURCE --type Q4_K_M --out DIR'));
    await shell(runnable(command));
    await untilIdle();
  });
});
