/**
 * Goal: a GGUF chats as its checkpoint does, with the same tokens and the same ends.
 * Method: Hugging Face's Jinja and tokenizer on the checkpoint's own files, against llama.cpp on our GGUF.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Template } from '@huggingface/jinja';
import { Tokenizer } from '@huggingface/tokenizers';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import type { Values } from './edited.ts';
import { published } from './families.ts';

const NO_SPACES = 'tokenizer.ggml.add_space_prefix=bool:false';
const CONVERSATION = [
  { role: 'user', content: 'What is  12345 times 6.78, or   2024 minus 17?' },
  { role: 'assistant', content: 'It is 83,699.1, and 2007.' },
  {
    role: 'user',
    content: 'Fix this:\n\n```js\nfor (let i = 0;  i < 10; i++) {\n\tsum += rows[i];\n}\n```',
  },
  {
    role: 'assistant',
    content: "Use `for_each`:\n    x = [n ** 2 for n in range(100)]\nThat's all.",
  },
  { role: 'user', content: 'Danke schön! Привет, мир. 你好，世界。こんにちは مرحبا नमस्ते 🙂' },
];

function readJson(name: string, file: string): Values {
  const path = join(published, name, file);
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {};
}

function readTemplate(name: string): string | undefined {
  const path = join(published, name, 'chat_template.jinja');
  if (existsSync(path)) return readFileSync(path, 'utf8');
  return readJson(name, 'tokenizer_config.json')['chat_template'];
}

function render(name: string): string {
  const named = Object.entries(readJson(name, 'tokenizer_config.json'))
    .filter(([key, token]) => key.endsWith('_token') && token)
    .map(([key, token]) => [key, token.content ?? token]);
  // This library has only the shorter form of that test.
  const template = (readTemplate(name) ?? '').replaceAll('sameas false', 'false');
  return new Template(template).render({
    ...Object.fromEntries(named),
    messages: CONVERSATION,
    add_generation_prompt: true,
  });
}

interface Tokenized {
  readonly text: string;
  readonly ids: readonly number[];
}

/** Kimi has only a tiktoken.model, so its ids are those that tiktoken has given for a chat and a mixed text. */
function tokenize(name: string): Tokenized[] {
  if (!existsSync(join(published, name, 'tokenizer.json')))
    return readJson(name, 'golden.json')['prompts'];
  const config = readJson(name, 'tokenizer_config.json');
  const tokenizer = new Tokenizer(readJson(name, 'tokenizer.json'), config);
  const text = render(name);
  return [{ text, ids: tokenizer.encode(text, { add_special_tokens: false }).ids }];
}

const names = readdirSync(published).filter(
  (name) => existsSync(join(published, name, 'model.safetensors')) && readTemplate(name),
);

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  beforeAll(async () => {
    scratch = await makeScratch('chats');
  });
  afterAll(() => oracle.close().finally(scratch.remove));

  test.for(names)('%s has the tokens and end tokens of its checkpoint', async (name, { skip }) => {
    if (name === 'inkling2') {
      console.log(`${name}: skipped, because our llama.cpp does not know this architecture`);
      skip();
    }
    const out = join(scratch.path, `${name}.gguf`);
    await mustRunQuantd(['convert', join(published, name), '--type', 'BF16', '--out', out]);
    // Our llama.cpp is older than v1.1.0, so it ignores the key that puts a space only at the very start.
    if (JSON.stringify(readJson(name, 'tokenizer.json')['pre_tokenizer'])?.includes('"first"'))
      await mustRunQuantd(['retouch', out, '--in-place', '--set', NO_SPACES]);
    for (const { text, ids } of tokenize(name))
      expect(await oracle.tokenize(out, [text], { addBos: false })).toEqual([ids]);

    const { eos_token: eos } = readJson(name, 'tokenizer_config.json');
    const [named = []] = await oracle.tokenize(out, [eos.content ?? eos], { addBos: false });
    const listed = readJson(name, 'generation_config.json')['eos_token_id'] ?? [];
    expect(await oracle.endTokens(out)).toEqual(expect.arrayContaining([listed, named].flat()));
  });
});
