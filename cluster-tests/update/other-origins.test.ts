/**
 * Updates of releases that are not one run of this version: an earlier version's, split files, and a queue.
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { soakTest } from '../support/soak.ts';
import { findEvents, Publisher, QUICK, SOURCE, templateWith, tensorsOf } from './publisher.ts';

let me: Publisher;
let template: string;
beforeAll(async () => {
  me = await Publisher.start();
  template = join(me.path, 'fixed.jinja');
  writeFileSync(template, templateWith('Be mine.'));
});
afterAll(() => me.close());

test('a release of 0.9.0 keeps its tensors, until a type is added', async () => {
  const archive = join(root, 'fixtures/released/0.9.0/data.tar.gz');
  execFileSync('tar', ['-xzf', archive, '-C', me.at('old')]);
  const folder = me.at('old/releases/Best-GGUF');
  // The archive leaves out the default text.
  const text = 'quantd-default-2.jsonl';
  cpSync(join(root, 'daemon/texts', text), join(folder, 'calibration', text));
  await me.run(['publish', folder, '--repo', 'me/old', '--yes']);
  const before = me.lock('me/old');
  const source = ['--source', join(root, 'fixtures/published/qwen3')];
  const update = [
    'update',
    'me/old',
    ...source,
    '--chat-template',
    template,
    '--out',
    me.at('new'),
    '--yes',
  ];
  const [{ key = '' } = {}] = findEvents(await me.run(update, 'QD-6901'), 'fault');
  await me.run([...update, '--signer', key]);
  expect(tensorsOf(me.lock('me/old'))).toEqual(tensorsOf(before));
  expect(me.card('me/old')).toContain('Be mine');
  await me.run(['verify', 'me/old', '--download']);

  // A new type would need another imatrix than the old files have.
  const add = ['update', 'me/old', ...source, '--add', 'Q4_K_M', '--out', me.at('new'), '--yes'];
  await me.run(add, 'QD-6902');
  expect(tensorsOf(me.lock('me/old'))).toEqual(tensorsOf(before));
  await me.run([...add, '--overwrite']);
  await me.run(['verify', 'me/old', '--download', ...source]);
});

soakTest('split files get a new header, and the mmproj file stays', async () => {
  cpSync(join(root, 'fixtures/published/gemma4-moe-vision'), me.at('vision'), { recursive: true });
  me.hub.serve(await directoryRepository(me.at('vision'), { name: 'test-org/vision' }));
  const args = ['--type', 'Q4_0', '--split-max-tensors', '20', ...QUICK, '--out', me.at('day')];
  await me.run(['release', 'test-org/vision', ...args, '--publish', 'me/vision']);
  const before = me.lock('me/vision');
  const update = ['update', 'me/vision', '--out', me.at('week'), '--yes'];
  await me.run([...update, '--chat-template', template]);
  expect(tensorsOf(me.lock('me/vision'))).toEqual(tensorsOf(before));
  await me.run([...update, '--add', 'Q8_0']);
  expect([...me.files('me/vision').keys()]).toContain('mmproj-vision-F16.gguf');
  await me.run(['verify', 'me/vision', '--download']);
  await me.run(['reproduce', 'me/vision', '--out', me.at('rebuilt')]);
});

soakTest('a queue with --spread publishes each model to its own repository', async () => {
  for (const name of [SOURCE, 'test-org/other']) me.serve({}, name);
  const args = ['--type', 'Q8_0', '--no-score', '--out', me.at('queue'), '--spread', '--yes'];
  await me.run(['release', SOURCE, 'test-org/other', ...args, '--publish', 'me/{model}-GGUF']);
  for (const name of ['tiny', 'other']) await me.run(['verify', `me/${name}-GGUF`]);
});
