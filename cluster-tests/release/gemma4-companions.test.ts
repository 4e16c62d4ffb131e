/**
 * Goal: a release of Gemma 4 has its encoders, its MTP head and Ollama's files, keeps them, and is made again
 * with them, also by a cluster from a hub.
 * Method: real daemons, the tiny published checkpoints, the loopback hub, and Go's own templates.
 *
 * @module-tag long
 */

import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Template } from '@huggingface/jinja';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LockFile } from '../../proto/formats/lockfile.ts';
import { published } from '../published/families.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';
import { isLeftToSoak, soakTest } from '../support/soak.ts';

const MODEL = join(published, 'gemma4-moe-vision');
const HEAD = join(published, 'gemma4-assistant');
const COMPANIONS = ['mmproj-Tiny-BF16.gguf', 'mmproj-Tiny-F16.gguf', 'mtp-Tiny.gguf'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let daemon: Awaited<ReturnType<typeof connectQuantd>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
const read = (out: string, file: string): string =>
  readFileSync(at(out, 'Tiny-GGUF', file), 'utf8');
const lockOf = (out: string) => (JSON.parse(read(out, 'quantd.lock.json')) as LockFile).lock;
const ggufsOf = (out: string): string[] =>
  readdirSync(at(out, 'Tiny-GGUF')).filter((file) => /^m.*\.gguf$/.test(file));
const wordsOf = (source: string, out: string, ...more: string[]): string[] => [
  ...['release', source, '--name', 'Tiny', '--out', at(out), '--json', ...more],
];
const release = async (out: string, ...more: string[]) =>
  parseEvents(await mustRunQuantd(wordsOf(MODEL, out, ...more), { data: at('data') }));

beforeAll(async () => {
  scratch = await makeScratch('whole-release');
  daemon = await connectQuantd(at('data'));
  const all = ['--mmproj', 'F16,bf16', '--mtp', HEAD, '--score-chunks', '1'];
  await release('whole', '--type', 'Q4_K_M_MOE', '--calibration', 'none', ...all);
});
afterAll(async () => {
  await endDaemons();
  await daemon.close();
  await scratch.remove();
});

test('the card lists the companions, and only the model is scored and offered', () => {
  expect(ggufsOf('whole')).toEqual(COMPANIONS);
  const card = read('whole', 'README.md');
  for (const file of COMPANIONS) expect(card).toContain(`](${file})`);
  expect(card).toContain('--mmproj mmproj-Tiny-F16.gguf --jinja --image');
  expect(card).not.toMatch(/--audio|Text only|^\|.*(mmproj|mtp)-/m);
  const scored = lockOf('whole').outputs.filter(({ score }) => score !== undefined);
  expect(scored.map(({ file }) => file)).toEqual(['Tiny-Q4_K_M_MOE.gguf']);
});

test('every quantd command of the card and of REPRODUCE.md runs', async () => {
  const pages = read('whole', 'README.md') + read('whole', 'REPRODUCE.md');
  const lines = [...new Set(pages.match(/^quantd .*/gm))];
  expect(lines.filter((line) => line.includes('--mtp "$HEAD"'))).toHaveLength(2);
  for (const line of lines) {
    const filled = line.replace('"$SOURCE"', MODEL).replace('"$HEAD"', HEAD);
    const args = filled
      .replace(/--out \S+/, `--out ${at('again')}`)
      .split(' ')
      .slice(1);
    await mustRunQuantd(args, { data: at('data'), directory: at('whole', 'Tiny-GGUF') });
  }
  expect(lockOf('again')).toEqual(lockOf('whole'));
});

test('a release keeps its companions until their files are deleted', async () => {
  await release('kept', '--type', 'Q8_0', '--no-score', '--mmproj', 'BF16', '--mtp', HEAD);
  writeFileSync(at('kept', 'Tiny-GGUF', 'params'), '{"temperature": 0}');
  await release('kept', '--type', 'Q4_0', '--calibration', 'none', '--no-score');
  const files = () => lockOf('kept').outputs.map(({ file }) => file);
  expect(files()).toEqual(['Tiny-Q8_0.gguf', 'Tiny-Q4_0.gguf', COMPANIONS[0], COMPANIONS[2]]);
  expect(readFileSync(at('kept', 'Tiny-GGUF.private', 'params'), 'utf8')).toContain(': 0}');
  for (const file of ggufsOf('kept')) rmSync(at('kept', 'Tiny-GGUF', file));
  await release(
    'kept',
    '--type',
    'Q4_0',
    '--calibration',
    'none',
    '--no-score',
    '--mmproj',
    'none',
  );
  expect(files()).toEqual(['Tiny-Q8_0.gguf', 'Tiny-Q4_0.gguf']);
  expect(read('kept', 'README.md')).toContain('Text only');
});

test("the plan lists the encoders and the MTP head, and another model's head is refused up front", async () => {
  const events = await release('plan', '--type', 'Q8_0', '--no-score', '--dry-run', '--mtp', HEAD);
  const outputs = ['Tiny-Q8_0.gguf', COMPANIONS[1], COMPANIONS[2]].map((file) => ({ file }));
  expect(events.find(({ type }) => type === 'plan')).toMatchObject({ outputs });
  const other = join(published, 'gemma4-e-vision-audio');
  const args = wordsOf(other, 'plan', '--type', 'Q8_0', '--mtp', HEAD);
  const run = await runQuantd(args, { data: at('data') });
  expect(parseEvents(run).at(-1)).toMatchObject({ code: 'QD-2312' });
  expect(readdirSync(scratch.path)).not.toContain('plan');
});

const hasGo = spawnSync('go', ['version']).status === 0;
if (!hasGo) console.warn("Ollama's template: left out, no go in PATH");

test.skipIf(isLeftToSoak("Ollama's template in Go") || !hasGo)(
  "Ollama's Go template renders the same text as the model's Jinja template",
  () => {
    const messages = ['system', 'user', 'assistant', 'user', 'assistant', 'user'].map((role, n) => {
      return { role, content: `line ${n}\nof <b> & {{ more }}` };
    });
    const listed = messages.map(({ role, content }) => `{"${role}", ${JSON.stringify(content)}}`);
    writeFileSync(
      at('main.go'),
      `package main
    import ("os"; "text/template")
    type message struct{ Role, Content string }
    func main() {
      values := map[string][]message{"Messages": {${listed.join(', ')}}}
      template.Must(template.New("").Parse(${JSON.stringify(read('whole', 'template'))})).Execute(os.Stdout, values)
    }`,
    );
    const { stdout, stderr } = spawnSync('go', ['run', at('main.go')]);
    const jinja = new Template(readFileSync(join(MODEL, 'chat_template.jinja'), 'utf8'));
    const wanted = jinja.render({ messages, add_generation_prompt: true, bos_token: '' });
    expect(String(stdout), String(stderr)).toBe(wanted);
    const params = { temperature: 1, top_k: 64, top_p: 0.95, stop: ['<turn|>'] };
    expect(JSON.parse(read('whole', 'params'))).toEqual(params);
  },
);

soakTest('machines that download their own parts make the same encoders', async () => {
  const unified = join(published, 'gemma4-unified');
  const hub = await startHub(
    await directoryRepository(unified, { name: 'test-org/tiny' }),
    await directoryRepository(HEAD, { name: 'test-org/head' }),
  );
  try {
    const environment = { HF_ENDPOINT: hub.url };
    const up = ['up', '--name', 'nas', '--threads', '1', '--listen', '127.0.0.1:0'];
    const nas = await startDaemon(up, { data: at('nas') });
    const joining = ['join', nas.token, '--name', 'attic', '--threads', '1'];
    await startDaemon(joining, { data: at('attic'), environment });
    await untilCluster(nas, (view) => connectedNames(view).length === 1, 'whole');
    const text = ['--calibration', 'fixtures/calibration.txt'];
    const measured = [...text, '--ctx', '64', '--chunks', '2'];
    const options = ['--type', 'Q4_0', '--no-score', '--mtp', 'test-org/head', ...measured];
    await mustRunQuantd(wordsOf('test-org/tiny', 'pool', ...options), {
      data: nas.data,
      environment,
    });
    expect(ggufsOf('pool')).toEqual(COMPANIONS.slice(1));
    const lock = at('pool', 'Tiny-GGUF', 'quantd.lock.json');
    // Alone, and from the repositories that the lockfile names.
    await mustRunQuantd(['reproduce', lock, ...text], { data: at('data'), environment });
  } finally {
    await hub.close();
  }
});
