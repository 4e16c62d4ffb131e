/** Goal: each trainer's form of a conversation gives the same messages, and what is left out is named. */

import { expect, test } from 'vitest';
import { ControlTokens } from './control-tokens.ts';
import { RowFilter } from './row-filter.ts';
import { SampleReader } from './samples.ts';

const tokens = new ControlTokens({
  specials: ['<s>', '<unk>'].map((text, id) => ({ id, text, always: false })),
});

function read(rows: readonly unknown[]) {
  const filter = new RowFilter('f', tokens);
  const reader = new SampleReader('f', filter);
  const samples = [...reader.push(Buffer.from(rows.map((row) => JSON.stringify(row)).join('\n')))];
  reader.end();
  return { samples, contents: samples.map(({ content }) => content), notices: filter.notices };
}

const user = (content: unknown = 'Q') => ({ role: 'user', content });
const reply = (content: unknown = 'A') => ({ role: 'assistant', content });
const chat = [user(), reply()];
const system = { role: 'system', content: 'S' };
const human = { from: 'human', value: 'Q' };
const sum = { name: 'sum', arguments: { a: 1 } };
const call = { type: 'function', function: sum };
const thought = { ...reply(), reasoning_content: 'R', thinking: 'R' };
const swiftCall = { role: 'tool_call', content: JSON.stringify(sum) };
const result = { role: 'tool', content: '1' };

test.each<[object, unknown]>([
  [{ input: 'Q', output: 'A' }, chat],
  [{ instruction: '', input: 'Q', output: 'A' }, chat],
  [{ Question: 'Q', Response: 'A' }, chat],
  [{ problem: 'Q', solution: 'A' }, chat],
  [{ chosen: chat, rejected: [user(), reply('B')] }, chat],
  [{ prompt: 'Q', chosen: chat }, chat],
  [{ prompt: 'Q', chosen: chat, messages: chat }, chat],
  [{ prompt: [user()], chosen: [reply()] }, chat],
  [{ conversations: [human], chosen: { from: 'gpt', value: 'A' } }, chat],
  [{ messages: JSON.stringify(chat) }, chat],
  [{ instruction: 'Q', prompt: '### Q', output: 'A' }, chat],
  [{ system: 'S', conversation: [{ human: 'Q', assistant: 'A' }] }, [system, ...chat]],
  [{ system: 'S', history: [['Q', 'A']], query: 'Q', response: 'A' }, [system, ...chat, ...chat]],
  [{ instruction: 'Q', context: 'C', response: 'A' }, [user('Q\n\nC'), reply()]],
  [{ question: 'Q', answers: { text: ['A', 'B'], answer_start: [0, 1] } }, chat],
  [{ question: 'Q', answer: 0 }, [user(), reply('0')]],
  [{ prompt: 'Q', completion: '[{"role": "cook"}]' }, [user(), reply('[{"role": "cook"}]')]],
  [{ prompt: 'Q', completions: ['A', 'B'], labels: [true, true] }, [user(), reply('A\nB')]],
  [{ prompt: 'Why <s>?', completion: 'A' }, [user('Why <s>?'), reply()]],
  [{ Question: 'Q', Complex_CoT: 'R', Response: 'A' }, [user(), thought]],
  [{ messages: [user(), thought] }, [user(), thought]],
  [
    { messages: [user(), reply([{ type: 'thinking', thinking: 'R' }, { text: 'A' }])] },
    [user(), thought],
  ],
  [
    { messages: [...chat, swiftCall, swiftCall, { ...result, role: 'tool_response' }] },
    [user(), { ...reply(), tool_calls: [call, call] }, result],
  ],
  [
    {
      conversations: [
        human,
        { from: 'function_call', value: JSON.stringify(sum) },
        { from: 'observation', value: '1' },
      ],
    },
    [user(), { ...reply(''), tool_calls: [call] }, result],
  ],
  [{ segments: [{ label: false, text: 'Q' }, { text: 'A' }] }, 'QA'],
  [{ user: 'ann', target: 1, text: 'a <unk>' }, 'a <unk>'],
])('reads %j', (row, content) => {
  expect(read([row])).toMatchObject({ contents: [content], notices: [] });
});

test.each([[[call]], [JSON.stringify([call])], [JSON.stringify([sum])]])(
  'passes the tools %j on',
  (tools) => {
    const { samples } = read([{ messages: chat, tools, chat_template_kwargs: { effort: 'low' } }]);
    expect(samples[0]?.variables).toEqual({ tools: [call], effort: 'low' });
  },
);

test.each<[object, unknown, string]>([
  [{ prompt: [user()] }, [user()], 'the prompt alone'],
  [{ messages: [user([{ type: 'image' }, { text: 'Q' }]), reply()] }, chat, 'left out the images'],
  [{ messages: [user('<image>Q'), reply()], images: ['a.png'] }, chat, 'left out the images'],
  [{ messages: chat, id: 'f00d', notes: 'much more' }, chat, 'in "notes" of f'],
  [{ messages: [user(), { ...reply(), plan: 'much more' }] }, chat, 'in "plan" of f'],
  [{ messages: chat, text: '<s>Q A' }, '<s>Q A', 'already formatted'],
  [{ prompt: '<s>Q', completion: ' A' }, '<s>Q A', 'already formatted'],
])('reads %j with a notice', (row, content, notice) => {
  expect(read([row])).toMatchObject({
    contents: [content],
    notices: [expect.stringContaining(notice)],
  });
});

test('skips a message without content on any line, and a lone prompt after answers', () => {
  const [half, full] = [{ messages: [{ role: 'user' }, reply()] }, { messages: chat }];
  expect(read([half, full, half, { prompt: 'Q' }])).toMatchObject({
    contents: [chat],
    notices: ['skipped 3 empty or incomplete rows of f (the first is line 1)'],
  });
});

test.each(['input_ids', 'output'])('names the keys of rows that have only %s', (key) => {
  expect(() => read([{ [key]: [1] }])).toThrow(`line 1: found "${key}"; expected "messages"`);
});
