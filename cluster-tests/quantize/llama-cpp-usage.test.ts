/**
 * Goal: what people type for llama.cpp's tools works here, in folders that hold more than a model.
 * Method: commands in a copy of a fixture, with one daemon, and what lies there afterwards.
 *
 * @module-tag long
 */

import { createWriteStream } from 'node:fs';
import { cp, mkdir, readdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  type Run,
} from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let daemon: Awaited<ReturnType<typeof connectQuantd>>;
beforeAll(async () => {
  scratch = await makeScratch('everyday-files');
  await cp('fixtures/tiny-gemma4-k', scratch.path, { recursive: true });
  daemon = await connectQuantd(at('data'));
});
afterAll(async () => {
  await daemon.close();
  await scratch.remove();
});
const at = (...names: string[]): string => join(scratch.path, ...names);

/** In the folder of the checkpoint, as most people do. */
const quantd = (...args: string[]): Promise<Run> =>
  mustRunQuantd(args, { data: at('data'), directory: scratch.path });

async function typesIn(file: string): Promise<Map<string, unknown>> {
  const { metadata, tensors } = JSON.parse((await quantd('inspect', file, '--json')).stdout);
  const keys = metadata.map(({ key, value }: Entry) => [key, value]);
  return new Map([...keys, ...tensors.map(({ name, type }: Tensor) => [name, type])]);
}
type Entry = { readonly key: string; readonly value: unknown };
type Tensor = { readonly name: string; readonly type: string };

test('outputs, logs and notes inside SOURCE do not affect a run', async () => {
  const log = createWriteStream(at('quantize.log'));
  const writing = setInterval(() => log.write('a line\n'), 5);
  await symlink('/nowhere/notes', at('notes.md'));
  await writeFile(at('other-Q6_K.gguf.part'), 'from an interrupted run');
  await quantd('quantize', '.', '--type', 'Q4_K_M', '--name', 'm', '--out', '.');
  await quantd('quantize', '.', '--type', 'Q8_0,Q4_K_M', '--name', 'm', '--out', '.');
  clearInterval(writing);
  await new Promise((resolve) => log.end(resolve));
  const made = (await readdir(scratch.path)).filter((file) => file.endsWith('.gguf'));
  expect(made.sort()).toEqual(['m-Q4_K_M.gguf', 'm-Q8_0.gguf']);
});

test('--out FILE.gguf names the single output, and a folder is still treated as a folder', async () => {
  await quantd('quantize', '.', '--type', 'q8_0', '--name', 'm', '--out', 'new/mine.gguf');
  expect(await readdir(at('new'))).toContain('mine.gguf');
  await mkdir(at('folder.gguf'));
  await quantd('quantize', '.', '--type', 'q8_0', '--name', 'm', '--out', 'folder.gguf');
  const inFolder = await readFile(at('folder.gguf', 'm-Q8_0.gguf'));
  expect(inFolder.equals(await readFile(at('new', 'mine.gguf')))).toBe(true);
});

test('--tensor-type-file is applied, and retouch accepts uint32 and a template in JSON', async () => {
  await writeFile(at('types.txt'), '# mine\nattn_q=q6_k  attn_v=q5_k\nattn_k = Q8_0\n');
  const args = ['--type', 'q4_k_m', '--tensor-type-file', 'types.txt', '--out', 'typed.gguf'];
  await quantd('quantize', '.', ...args);
  const typed = await typesIn('typed.gguf');
  expect(typed.get('blk.0.attn_q.weight')).toBe('Q6_K');
  expect(typed.get('blk.0.attn_v.weight')).toBe('Q5_K');
  expect(typed.get('blk.0.attn_k.weight')).toBe('Q8_0');
  const set = ['--set', 'a.b=uint32:5', '--chat-template', 'tokenizer_config.json'];
  await quantd('retouch', 'typed.gguf', ...set, '--out', 'set.gguf');
  const keys = await typesIn('set.gguf');
  expect(keys.get('a.b')).toEqual({ type: 'u32', value: 5 });
  const { chat_template: template } = JSON.parse(
    await readFile(at('tokenizer_config.json'), 'utf8'),
  );
  const { value } = keys.get('tokenizer.chat_template') as { value: string };
  expect(template.startsWith(value.slice(0, 40))).toBe(true);
});

test('imatrix --in-file a,b merges without a model', async () => {
  for (const [file, chunks] of [
    ['a.gguf', '1'],
    ['b.gguf', '2'],
  ] as const) {
    await quantd('imatrix', '.', '--chunks', chunks, '--ctx', '64', '--out', file);
  }
  const merged = await quantd('imatrix', '--in-file', 'a.gguf,b.gguf', '--out', 'c.gguf', '--json');
  expect(parseEvents(merged).find(({ type }) => type === 'imatrix')).toMatchObject({ chunks: 3 });
  const shown = await quantd('imatrix', '--in-file', 'c.gguf', '--show-statistics', '--json');
  expect(parseEvents(shown).map(({ type }) => type)).toContain('statistics');
});

test('paths that another converter has written into a GGUF are left out', async () => {
  await quantd('convert', '.', '--type', 'bf16', '--out', 'whole.gguf');
  const page = 'general.base_model.0.repo_url';
  const set = ['--set', `${page}=str:https://huggingface.co//data/models/Marlowe-9B`];
  await quantd(
    'retouch',
    'whole.gguf',
    ...set,
    '--set',
    'general.url=str:https://a.b/c',
    '--out',
    'told.gguf',
  );
  const run = await quantd('quantize', 'told.gguf', '--type', 'q8_0', '--out', 'untold.gguf');
  expect(run.stdout + run.stderr).toContain(`left out: ${page}`);
  const keys = await typesIn('untold.gguf');
  expect([keys.has(page), keys.has('general.source.url')]).toEqual([false, true]);
});

test('--tensor-type accepts a comma-separated list, and suggests a fix for a typo', async () => {
  const command = ['quantize', '.', '--type', 'q4_k_m', '--out', 'two.gguf', '--tensor-type'];
  await expect(quantd(...command, 'atn_k=q8_0')).rejects.toThrow('did you mean attn_k?');
  await quantd(...command, 'attn_q=q6_k,attn_v=q5_k');
  const made = await typesIn('two.gguf');
  expect(made.get('blk.0.attn_q.weight')).toBe('Q6_K');
  expect(made.get('blk.0.attn_v.weight')).toBe('Q5_K');
});
