/**
 * Goal: a release keeps only tensors and scores that its source still gives, and can be cared for without that source.
 * Method: whole commands against the hub on loopback; `reproduce` judges the result.
 *
 * @module-tag long
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../support/built.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import {
  digestsOf,
  findEvents,
  Publisher,
  QUICK,
  readFiles,
  withOtherWeights,
} from './publisher.ts';

const PLAIN = ['--calibration', 'none', '--no-score'];

let me: Publisher;
beforeAll(async () => {
  me = await Publisher.start();
});
afterAll(() => me.close());

const release = (name: string, ...args: string[]) =>
  me.run(['release', `org/${name}`, ...args, '--out', me.at(name), '--publish', `me/${name}`]);
/** From a new folder, so that the GGUFs are only on the hub. */
const update = (name: string, args: readonly string[], ending?: string) =>
  me.run(['update', `me/${name}`, ...args, '--out', me.at(`${name}-later`), '--yes'], ending);
const reproduce = (name: string) => me.run(['reproduce', `me/${name}`, '--out', me.at('rebuilt')]);

/** @returns a function that commits the source with one of its JSON files changed */
function servePublished(name: string) {
  const files = readFiles(join(root, 'fixtures/published', name));
  me.hub.serve(memoryRepository(files, { name: `org/${name}` }));
  return <Content>(file: string, change: (content: Content) => void): void => {
    const content = JSON.parse(new TextDecoder().decode(files[file])) as Content;
    change(content);
    const changed = { ...files, [file]: JSON.stringify(content) };
    me.hub.serve(memoryRepository(changed, { name: `org/${name}` }));
  };
}

test('other head counts permute the rows in another way, and need new tensors', async () => {
  const change = servePublished('mistral');
  await release('mistral', '--type', 'Q8_0', ...PLAIN);
  type Config = Record<'num_attention_heads' | 'num_key_value_heads' | 'head_dim', number>;
  change<Config>('config.json', (config) => {
    config.num_attention_heads *= 2;
    config.num_key_value_heads *= 2;
    config.head_dim /= 2;
  });
  await update('mistral', [], 'QD-6902');
  await update('mistral', ['--overwrite']);
  await reproduce('mistral');
});

test('scores do not survive a tokenizer that gives other tokens', async () => {
  const change = servePublished('qwen3');
  await release('qwen3', '--type', 'Q8_0', '--calibration', 'none', '--score-chunks', '1');
  const [before] = me.lock('me/qwen3').outputs;
  change<{ model: { merges: unknown[] } }>('tokenizer.json', ({ model: { merges } }) => {
    merges.length = Math.floor(merges.length / 2);
  });
  await update('qwen3', [], 'QD-6902');
  await me.run(['update', join(me.at('qwen3'), 'qwen3-GGUF'), '--overwrite', '--yes']);
  expect(me.lock('me/qwen3').outputs[0]?.score).not.toEqual(before?.score);
  await reproduce('qwen3');
});

test('a type is removed without the source, and the rest still reproduces', async () => {
  me.serve({ LICENSE: 'Do as you like.' }, 'org/gone');
  await release('gone', '--type', 'Q8_0,Q4_0,Q5_0', ...QUICK);
  const [{ 'gone-Q4_0.gguf': removed, ...kept }, card] = [
    digestsOf(me.lock('me/gone')),
    me.card('me/gone'),
  ];
  me.hub.deleteRepository('org/gone');
  const planned = await update('gone', ['--remove', 'Q4_0', '--dry-run']);
  expect(findEvents(planned, 'update')).toMatchObject([{ removed: ['Q4_0'] }]);
  expect(me.card('me/gone')).toBe(card);
  await update('gone', ['--remove', 'Q4_0']);
  expect(digestsOf(me.lock('me/gone'))).toEqual(kept);
  expect(me.files('me/gone').has('gone-Q4_0.gguf')).toBe(false);
  const edited = me.card('me/gone');
  await me.run(['verify', 'me/gone']);
  const commits = me.hub.uploads.commits.length;
  await update('gone', ['--remove', 'Q4_0']);
  expect(me.hub.uploads.commits).toHaveLength(commits);

  me.serve({ LICENSE: 'Do as you like.' }, 'org/gone');
  await reproduce('gone');
  await update('gone', ['--add', 'Q4_0']);
  await update('gone', ['--remove', 'Q4_0']);
  expect(edited).toBe(me.card('me/gone'));
});

test('--card leaves the files alone when the source has other weights', async () => {
  me.serve({}, 'org/moved');
  await release('moved', '--type', 'Q8_0', ...PLAIN);
  const lock = me.lock('me/moved');
  me.serve(withOtherWeights(), 'org/moved');
  const file = join(me.path, 'about.md');
  writeFileSync(file, 'These files have the old weights.');
  await update('moved', ['--card', file]);
  expect(me.card('me/moved')).toContain('These files have the old weights.');
  expect(me.lock('me/moved')).toEqual(lock);
  await update('moved', [], 'QD-6902');
});

test('--by changes the front matter also from a new folder', async () => {
  me.serve({}, 'org/named');
  await release('named', '--type', 'Q8_0', ...PLAIN);
  await update('named', ['--by', 'the lab']);
  expect(me.card('me/named')).toMatch(/^quantized_by: .?the lab/m);
});
