/**
 * Goal: `quantd score` names a header that behaves differently from the source's, and no other.
 * Method: copies of one file with changed keys. llama.cpp's tokens say whether a tokenizer rule has an effect.
 *
 * @module-tag long
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { TEXT_PROBES } from '../../daemon/core/score/header-probes.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';
import { scoresOf } from './llama-score.ts';

const SOURCE = 'fixtures/published/qwen3';
const SHORT = ['--chunks', '2', '--ctx', '32'];

let folder: string;
const at = (name: string): string => join(folder, name);

beforeAll(async () => {
  const scratch = await makeScratch('score-headers');
  folder = scratch.path;
  await mustRunQuantd(['quantize', SOURCE, '--type', 'Q8_0,Q4_0', '--name', 'm', '--out', folder]);
  const template = readFileSync(join(SOURCE, 'chat_template.jinja'), 'utf8');
  writeFileSync(at('same.jinja'), `{#- A comment changes no prompt. -#}${template}`);
  writeFileSync(at('junk.jinja'), '{{ messages[-1].content }}');
  return scratch.remove;
});

async function retouch(name: string, ...options: string[]): Promise<string> {
  const paths = options.map((option) => (option.endsWith('.jinja') ? at(option) : option));
  await mustRunQuantd([
    'retouch',
    at('m-Q8_0.gguf'),
    ...paths,
    '--force',
    '--out',
    at(`${name}.gguf`),
  ]);
  return at(`${name}.gguf`);
}

async function score(source: string, ...files: string[]): Promise<RunEvent[]> {
  const run = await mustRunQuantd(['score', source, ...files, ...SHORT, '--json']);
  return parseEvents(run) as unknown as RunEvent[];
}

const set = (...settings: string[]): string[] => settings.flatMap((each) => ['--set', each]);

test.each([
  ['a comment in the template', ['--chat-template', 'same.jinja'], []],
  ['another name of the same rule', set('tokenizer.ggml.pre=str:deepseek-r1-qwen'), []],
  [
    'a scaling by 1',
    set('qwen3.rope.scaling.type=str:linear', 'qwen3.rope.scaling.factor=int:1'),
    [],
  ],
  ['a junk template', ['--chat-template', 'junk.jinja'], ['template']],
  ['no template', ['--remove', 'tokenizer.chat_template'], ['template']],
  ['a wrong end token', set('tokenizer.ggml.eos_token_id=int:40'), ['tokens']],
  ['an appended EOS', set('tokenizer.ggml.add_eos_token=bool:true'), ['tokens']],
  ['another rule', set('tokenizer.ggml.pre=str:gpt-2'), ['tokenizer']],
  ['no rule', ['--remove', 'tokenizer.ggml.pre'], ['tokenizer']],
  ['another RoPE base', set('qwen3.rope.freq_base=int:777'), ['rope']],
  [
    'a scaled RoPE',
    set('qwen3.rope.scaling.type=str:linear', 'qwen3.rope.scaling.factor=int:2'),
    ['rope'],
  ],
])('%s', async (name, options, parts) => {
  const [scored] = scoresOf(await score(SOURCE, await retouch(name, ...options)));
  expect(scored?.differences?.map(({ part }) => part)).toEqual(parts);
});

test.skipIf(whyNoOracle() !== undefined)(
  'llama.cpp agrees on which rules split a text differently',
  async () => {
    const oracle = openOracle();
    onTestFinished(() => oracle.close());
    const tokenize = async (file: string) =>
      JSON.stringify(await oracle.tokenize(file, TEXT_PROBES));
    const wanted = await tokenize(at('m-Q8_0.gguf'));
    const rules = ['megrez', 'qwen35', 'smollm', 'gpt-4o', 'deepseek-v3'];
    const files = [];
    for (const rule of rules)
      files.push(await retouch(rule, ...set(`tokenizer.ggml.pre=str:${rule}`)));
    for (const { file, differences = [] } of scoresOf(await score(SOURCE, ...files))) {
      const isOther = differences.some(({ part }) => part === 'tokenizer');
      expect(isOther, file).toBe((await tokenize(file)) !== wanted);
    }
  },
);

const FAMILIES = [
  'gemma3',
  'gpt-oss',
  'llama3',
  'mistral',
  'ministral3',
  'phi3',
  'deepseek3',
  'qwen35',
];

test.each(sampleCases(FAMILIES, ['gpt-oss', 'phi3']))(
  'a converted %s has no differences',
  async (name) => {
    const source = `fixtures/published/${name}`;
    await mustRunQuantd(['quantize', source, '--type', 'Q8_0', '--out', at(`${name}.gguf`)]);
    expect(scoresOf(await score(source, at(`${name}.gguf`)))[0]?.differences).toEqual([]);
  },
);

test('several files end with their differences and the ones to keep, also from stored scores', async () => {
  const [large, small] = [at('m-Q8_0.gguf'), at('m-Q4_0.gguf')];
  const broken = await retouch('broken', '--chat-template', 'junk.jinja');
  const command = ['score', SOURCE, broken, large, small, '--chunks', '8', '--ctx', '64'];
  const data = at('data');
  const events = parseEvents(await mustRunQuantd([...command, '--json'], { data }));
  const [, ofLarge = 0, ofSmall = 0] = scoresOf(events).map(({ all }) => all.kld.value);
  const difference = { value: expect.closeTo(ofLarge - ofSmall, 5) };
  expect(events.find(({ type }) => type === 'ranking')).toMatchObject({
    files: [
      { file: small, verdict: 'keep' },
      { file: broken, verdict: 'flawed', against: { file: large, kld: { value: 0, error: 0 } } },
      { file: large, verdict: 'keep', against: { file: small, kld: difference } },
    ],
  });
  const { stdout } = await mustRunQuantd(command, { data });
  expect(stdout).toContain('(other chat template)');
  expect(stdout).toContain(`keep     ${small}, ${large}`);
});
