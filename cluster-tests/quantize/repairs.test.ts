/**
 * Goal: every command that writes a header checks its template and the user's keys.
 * Method: whole commands on a published GGUF; llama.cpp is asked about the names of pre-tokenizers.
 */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { preTokenizerNames } from '../../daemon/core/calibration/pre-tokenizer-names.ts';
import { byteRules } from '../../daemon/core/calibration/text-rules.ts';
import { str, strings } from '../../daemon/core/models/key-values.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { writeVocabularyGguf } from '../oracle/vocabulary-gguf.ts';
import { openPublished } from '../published/edited.ts';
import { published } from '../published/families.ts';
import { listGguf } from '../published/listing.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';

const TURNS = '{% for m in messages %}{{ m.role }}: {{ m.content }}\n{% endfor %}';
const WRONG_END = 'tokenizer.ggml.eos_token_id=int:128009';
const source = join(published, 'qwen3');
let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...parts: string[]): string => join(scratch.path, ...parts);

beforeAll(async () => {
  scratch = await makeScratch('repairs');
  writeFileSync(at('good.jinja'), TURNS);
  writeFileSync(at('mute.jinja'), 'Not found');
  await mustRunQuantd(['convert', source, '--type=BF16', '--out', at('model.gguf')]);
});
afterAll(() => scratch.remove());

async function expectRefusal(code: string, ...args: string[]): Promise<void> {
  expect((await runQuantd([...args, '--out', at('refused.gguf')])).stderr).toContain(code);
  expect(existsSync(at('refused.gguf'))).toBe(false);
}

test('a GGUF source is checked, with its own template or a given one', async () => {
  const mute = ['--chat-template', at('mute.jinja')];
  await expectRefusal('QD-2912', 'quantize', at('model.gguf'), '--type=Q8_0', ...mute);
  await expectRefusal('QD-2912', 'retouch', at('model.gguf'), ...mute);
  const made = at('mute.gguf');
  await mustRunQuantd(['retouch', at('model.gguf'), ...mute, '--allow=QD-2912', '--out', made]);
  await expectRefusal('QD-2912', 'quantize', made, '--type=Q8_0');
  const renamed = await mustRunQuantd(['retouch', made, '--name=Other', '--in-place']);
  expect(renamed.stdout).toContain('QD-2912');
  await mustRunQuantd(['plan', made, '--type=Q8_0', '--chat-template', at('good.jinja')]);
});

test('retouch replaces the template for tools too', async () => {
  const file = at('tools.gguf');
  const named = ['--set', `tokenizer.chat_template.tool_use=str:${TURNS}`];
  await mustRunQuantd(['retouch', at('model.gguf'), ...named, '--out', file]);
  await mustRunQuantd(['retouch', file, '--chat-template', at('good.jinja'), '--in-place']);
  const keys = Object.keys((await listGguf(file)).keys);
  expect(keys.filter((key) => key.includes('template'))).toEqual(['tokenizer.chat_template']);
});

test('keys are checked by quantize and retouch', async () => {
  const quantize = ['quantize', source, '--type=Q8_0', '--override-kv'];
  await expectRefusal('QD-4343', ...quantize, WRONG_END);
  await expectRefusal('QD-4343', 'retouch', at('model.gguf'), '--set', WRONG_END);
  await expectRefusal('QD-2912', ...quantize, 'tokenizer.chat_template=str:none');
  await expectRefusal('QD-2914', ...quantize, 'tokenizer.ggml.pre=str:next');
  const allowed = ['tokenizer.ggml.pre=str:next', '--allow=QD-2914', '--out', at('next.gguf')];
  await mustRunQuantd([...quantize, ...allowed]);
});

test('update checks templates and keys before it changes a release', { tags: 'long' }, async () => {
  await mustRunQuantd(['release', source, '--type=Q8_0', '--no-score', '--out', at('.')]);
  const readLock = () => readFileSync(at('qwen3-GGUF', 'quantd.lock.json'), 'utf8');
  const before = readLock();
  const update = (...args: string[]) =>
    runQuantd(['update', at('qwen3-GGUF'), '--source', source, '--no-publish', ...args]);
  expect((await update('--override-kv', WRONG_END)).stderr).toContain('QD-4343');
  expect((await update('--chat-template', at('mute.jinja'))).stderr).toContain('QD-2912');
  expect(readLock()).toBe(before);
});

test('a key that an earlier version has released gets only a note', async () => {
  const model = await openPublished('qwen3');
  const locked = { overrideKv: [WRONG_END], lockedKv: [WRONG_END] };
  const { notices } = await model.describe({ kind: 'quantize', pruneLayers: [], ...locked });
  expect(notices).toEqual([expect.stringContaining('QD-4343')]);
});

test.skipIf(whyNoOracle() !== undefined)('llama.cpp has every listed pre-tokenizer', async () => {
  const oracle = openOracle();
  const unknown: string[] = [];
  // word-rules.test.ts covers those that quantd implements.
  for (const name of ['qwen-2', ...preTokenizerNames.filter((each) => !byteRules.has(each))]) {
    await writeVocabularyGguf(at(`${name}.gguf`), [
      str('tokenizer.ggml.model', 'gpt2'),
      str('tokenizer.ggml.pre', name),
      strings('tokenizer.ggml.tokens', [...'abcdefghijklmnop', 'ab']),
      strings('tokenizer.ggml.merges', ['a b']),
    ]);
    await oracle.metadata(at(`${name}.gguf`)).catch(() => unknown.push(name));
  }
  await oracle.close();
  expect(unknown).toEqual(['qwen-2']);
});
