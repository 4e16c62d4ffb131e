/** A publisher's week with a real model, whose results the real `hf` and llama.cpp read. Only in the soak. */

import { execFile } from 'node:child_process';
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { directoryRepository } from '../support/hub/repository.ts';
import { provideProgram } from '../support/install/conda.ts';
import { requireOrSkip, whyNoRoot } from '../support/privileges.ts';
import { HUB, isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { withSmallDisk } from '../support/small-disk.ts';
import { isLeftToSoak } from '../support/soak.ts';
import { digestsOf, findEvents, Publisher, QUICK, tensorsOf } from './publisher.ts';

const WHAT = 'updating a real model';
const REPOSITORY = 'me/smol-GGUF';
const FILES = ['config.json', 'tokenizer.json', 'tokenizer_config.json', 'model.safetensors'];
const PROMPT = 'You are a helpful AI assistant named Pelican';
const run = promisify(execFile);

const isLeftOut = isLeftToSoak(WHAT) || (await isWithoutRealModel(WHAT));

describe.skipIf(isLeftOut)(WHAT, { tags: ['long', 'soak'], timeout: 1_800_000 }, () => {
  let me: Publisher;
  const serve = async (): Promise<void> =>
    me.hub.serve(await directoryRepository(me.at('source'), { name: 'test-org/smol' }));
  const update = (...args: string[]) =>
    me.run(['update', REPOSITORY, '--out', me.at('week'), '--delete-uploaded', '--yes', ...args]);

  beforeAll(async () => {
    me = await Publisher.start();
    for (const file of FILES) {
      const reply = await fetch(`${HUB}/${REAL_MODEL}/resolve/main/${file}`);
      writeFileSync(join(me.at('source'), file), Buffer.from(await reply.arrayBuffer()));
    }
    await serve();
    const args = ['--type', 'Q8_0,Q4_0', ...QUICK, '--out', me.at('day'), '--yes'];
    await me.run(['release', 'test-org/smol', ...args, '--publish', REPOSITORY]);
  }, 1_800_000);
  afterAll(() => me.close());

  test('a new system prompt uploads less than 5 % of the release, without a forward pass', async () => {
    const config = join(me.at('source'), 'tokenizer_config.json');
    const text = readFileSync(config, 'utf8');
    writeFileSync(config, text.replace(/You are a helpful AI[^<]+/, PROMPT));
    await serve();
    const [before, uploaded] = [me.lock(REPOSITORY), me.uploadedBytes];
    const stages = findEvents(await update(), 'progress').map(({ stage }) => stage);
    expect(stages.join()).not.toMatch(/measure|score|quantize/);
    expect(tensorsOf(me.lock(REPOSITORY))).toEqual(tensorsOf(before));
    const bytes = before.outputs.reduce((sum, output) => sum + output.bytes, 0);
    console.info(`uploaded ${me.uploadedBytes - uploaded} of ${bytes} bytes`);
    expect(me.uploadedBytes - uploaded).toBeLessThan(0.05 * bytes);
    await me.run(['verify', REPOSITORY, '--download']);
  });

  test('hf downloads the file, and llama.cpp chats with the new prompt', async ({ skip }) => {
    const hf = provideProgram('huggingface_hub=1.32.0', 'bin/hf') ?? skip();
    const llama = provideProgram('llama.cpp=9222=cpu*', 'bin/llama-completion') ?? skip();
    const env = {
      // hf takes the storage for the hub if both have the same host name.
      HF_ENDPOINT: me.hub.url.replace('127.0.0.1', 'localhost'),
      HF_HOME: me.at('hf'),
      HF_HUB_DISABLE_TELEMETRY: '1',
      HF_HUB_DISABLE_UPDATE_CHECK: '1',
    };
    const file = join(me.at('reader'), 'smol-Q8_0.gguf');
    await run(hf, ['download', REPOSITORY, 'smol-Q8_0.gguf', '--local-dir', me.at('reader')], {
      env,
    });
    expect(
      readFileSync(file).equals(me.files(REPOSITORY).get('smol-Q8_0.gguf') ?? Buffer.of()),
    ).toBe(true);
    const chat = ['--jinja', '-cnv', '-st', '-p', 'What is your name?', '-n', '24', '--temp', '0'];
    const { stdout } = await run(llama, ['-m', file, '-t', '1', '-c', '256', ...chat]);
    expect(stdout).toContain(PROMPT);
  });

  test('a new size uploads only that file, and the release reproduces', async () => {
    const [before, uploaded] = [me.lock(REPOSITORY), me.uploadedBytes];
    await update('--add', 'Q5_0');
    const after = me.lock(REPOSITORY);
    const added = after.outputs.find(({ file }) => file === 'smol-Q5_0.gguf');
    expect(digestsOf(after)).toMatchObject(digestsOf(before));
    expect(me.uploadedBytes - uploaded).toBeLessThan(1.02 * (added?.bytes ?? 0));
    expect(me.card(REPOSITORY)).toMatch(/Q8_0.*Q5_0.*Q4_0/s);
    await me.run(['reproduce', REPOSITORY, '--out', me.at('rebuilt')]);
  });

  test.skipIf(requireOrSkip('a small disk', whyNoRoot()))(
    'the default release needs a disk for the source and a third of the outputs',
    { timeout: 7_200_000 },
    async () => {
      const args = ['release', 'test-org/smol', ...QUICK, '--delete-uploaded', '--yes'];
      const whole = [...args, '--out', me.at('whole'), '--publish', 'me/whole'];
      const [estimate] = findEvents(await me.run([...whole, '--dry-run']), 'estimate');
      const sourceBytes = statSync(join(me.at('source'), 'model.safetensors')).size;
      const size = sourceBytes + Math.round((estimate?.outputBytes ?? 0) / 3);
      await withSmallDisk(join(me.path, 'disk'), String(size), async ({ path }) => {
        await me.run([...args, '--out', path, '--publish', 'me/parts'], 'done', join(path, 'data'));
      });
      await me.run(whole);
      expect(digestsOf(me.lock('me/parts'))).toEqual(digestsOf(me.lock('me/whole')));
    },
  );
});
