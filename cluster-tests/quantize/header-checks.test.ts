/** Goal: templates and repairs that work are accepted, and the others refused with their cause. Method: small headers. */

import { describe, expect, test } from 'vitest';
import { openChatTemplate } from '../../daemon/adapters/text/chat-template.ts';
import { checkEditedHeader } from '../../daemon/core/advice/check-header.ts';
import { giveSamePrompts } from '../../daemon/core/chat/sample-prompts.ts';
import type { KeyValue } from '../../daemon/core/gguf/metadata.ts';
import { str, strings, u32 } from '../../daemon/core/models/key-values.ts';
import { parseKeyOverride } from '../../daemon/core/plan/key-overrides.ts';
import { noticeText } from '../../proto/events/notices.ts';

const KEY = 'tokenizer.chat_template';
const TURNS = '{% for m in messages %}<|turn|>{{ m.role }}\n{{ m.content }}\n{% endfor %}';
const model: KeyValue[] = [
  str('general.architecture', 'qwen3'),
  u32('qwen3.context_length', 4096),
  u32('qwen3.expert_count', 4),
  strings('tokenizer.ggml.tokens', ['a', 'b', '<|plain|>']),
  u32('tokenizer.ggml.eos_token_id', 1),
];

function check(newKeys: readonly KeyValue[], isForced = false): string[] {
  const edit = { keys: [...model, ...newKeys], newKeys, changes: [{ key: KEY }] };
  return checkEditedHeader(edit, model, isForced, openChatTemplate).map(noticeText);
}

describe('a chat template', () => {
  test.each([
    `{% if brief is not sameas false %}Be brief.{% endif %}${TURNS}`,
    `{{ bos_token + '\\\\u00e9\u00A0' }}\\u00e9\u00A0{# \\u00e9\u00A0 #}${TURNS}`,
    `{% if messages[0].role == 'system' %}{{ raise_exception('no system') }}{% endif %}${TURNS}`,
    '{% for m in messages %}{{ m.content[0].text }}{% endfor %}',
    '{% for m in messages %}{{ m.content | upper }}{% continue %}{% endfor %}',
    'chatml',
  ])('is accepted: %j', (text) => {
    expect(check([str(KEY, text)])).toEqual([]);
  });

  test.each<[string, RegExp]>([
    ['{% for m in messages %}', /QD-2905.*ends inside a block/],
    [`\u00A0\n{{\u00A01 }}${TURNS}`, /QD-2905.*line 2 has a no-break space/],
    [`{{\u200B1 }}${TURNS}`, /QD-2905.*U\+200B/],
    [`{{ '\\u00e9' }}${TURNS}`, /QD-2905.*line 1 has a \\u escape/],
    [`{{ 7 // 2 }}${TURNS}`, /QD-2905.*operator \/\//],
    [`{{ u is none if true }}${TURNS}`, /QD-2905.*argument of the test none/],
    [`{{ 'a' | trimm }}${TURNS}`, /QD-2905.*unknown filter: trimm/],
    ['404: no such file', /QD-2912.*missing from the prompt "404/],
    [TURNS.replace('m.content', 'm.text'), /QD-2912.*missing/],
    ['{{ messages[0].content }}', /QD-2912.*missing/],
    [`<!DOCTYPE html><pre>${TURNS}</pre>`, /QD-2912.*web page/],
    [JSON.stringify(TURNS), /QD-2912.*JSON/],
    [JSON.stringify({ chat_template: TURNS }, undefined, 2), /QD-2912.*JSON/],
    [JSON.stringify(TURNS).slice(1, -1), /QD-2912.*backslash/],
    [`<|plain|>${TURNS}`, /^the chat template uses "<\|plain\|>"/],
  ])('is not: %j', (text, why) => {
    expect(check([str(KEY, text)])).toEqual([expect.stringMatching(why)]);
  });

  test('for tools is given some, and is checked too', () => {
    const withTools = (text: string) => check([str(KEY, TURNS), str(`${KEY}.tool_use`, text)]);
    expect(withTools(`{{ tools | length }}${TURNS}`)).toEqual([]);
    expect(withTools('{{ tools | length }}')).toEqual([expect.stringMatching(/QD-2912.*tool_use/)]);
  });

  test('of an embedder only has to parse', () => {
    const embed = (text: string) => check([u32('qwen3.pooling_type', 1), str(KEY, text)]);
    expect([embed('Query:'), embed('{{')]).toEqual([[], [expect.stringContaining('QD-2905')]]);
  });

  test.each([
    ['llama', 'Devstral Small 2507', 1],
    ['llama', 'Tiny 7B Instruct', 1],
    ['llama', 'Minerva It', 0],
    ['gemma3', 'Gemma 3 1b It', 1],
    ['gemma4-assistant', 'Gemma 4 It Assistant', 0],
    ['deepseek4', 'DeepSeek V4 Flash', 1],
    ['deepseek4', 'DeepSeek V4 Flash Base', 0],
  ])('that is missing in a %s called %s is %i defects', (architecture, name, count) => {
    const notices = check([str('general.architecture', architecture), str('general.name', name)]);
    expect(notices).toEqual(Array(count).fill(expect.stringContaining('QD-2913')));
  });

  test.each([
    [`{# trained #}${TURNS}`, true],
    [TURNS.replace('<|turn|>', '{% generation %}<|turn|>{% endgeneration %}'), true],
    [`{{ eos_token }}${TURNS}`, false],
    [`{% if tools %}Tools{% endif %}${TURNS}`, false],
    [`{% if enable_thinking is false %}Off{% endif %}${TURNS}`, false],
    [`${TURNS}{% if not add_generation_prompt %}End{% endif %}`, false],
    ['{{', false],
  ])('%j gives the same prompts: %s', (text, isSame) => {
    expect(giveSamePrompts(text, TURNS, openChatTemplate)).toBe(isSame);
  });
});

describe('a setting', () => {
  const set = (text: string, isForced = false) => check([parseKeyOverride(text)], isForced);

  test.each([
    'tokenizer.ggml.eos_token_id=int:2',
    'tokenizer.ggml.eot_token_id=int:0',
    'tokenizer.ggml.add_eos_token=bool:false',
    'tokenizer.ggml.pre=str:command-r',
    'qwen3.context_length=int:512',
    'qwen3.expert_used_count=int:4',
    'qwen3.rope.scaling.type=str:yarn',
    'general.context_length=int:1',
    'qwen3.ple.eos_token_id=int:1',
    'example.tokens=int:1',
  ])('%s is accepted', (text) => {
    expect(set(text)).toEqual([]);
  });

  test.each<[string, string, string?]>([
    ['tokenizer.ggml.eos_token_id=int:3', 'QD-4343'],
    ['tokenizer.ggml.eot_token_id=int:-1', 'QD-4343'],
    ['tokenizer.ggml.eot_token_id=str:b', 'QD-4343'],
    ['qwen3.expert_used_count=int:5', 'QD-4343'],
    ['qwen3.context_length=int:0', 'QD-4343'],
    ['llama.context_length=int:512', 'QD-4344', 'qwen3.context_length'],
    ['context_length=int:512', 'QD-4344', 'qwen3.context_length'],
    ['qwen3.context_lenght=int:512', 'QD-4344', 'qwen3.context_length'],
    ['llama.rope.scaling.factor=float:2', 'QD-4344', 'qwen3.rope.scaling.factor'],
    ['tokenizer.eos_token_id=int:1', 'QD-4344', 'tokenizer.ggml.eos_token_id'],
    ['tokenizer.ggml.chat_template=str:chatml', 'QD-4344', KEY],
  ])('%s is refused with %s, unless it is forced', (text, code, meant) => {
    const detail = expect.objectContaining(meant ? { hint: `set ${meant} instead` } : {});
    const kind = expect.objectContaining({ code });
    expect(() => set(text)).toThrow(expect.objectContaining({ kind, detail }));
    expect(set(text, true)).toEqual([expect.stringContaining(code)]);
  });

  test.each([
    ['tokenizer.ggml.pre=str:qwen-2', 'qwen2'],
    ['qwen3.rope.scaling.type=str:YaRN', 'yarn'],
  ])('%s is a defect that suggests %s', (text, meant) => {
    expect(set(text)).toEqual([expect.stringMatching(`QD-2914.*did you mean ${meant}`)]);
  });
});
