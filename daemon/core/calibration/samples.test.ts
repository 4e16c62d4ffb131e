/** Goal: a file's samples are what its author meant. Method: files that are written from samples. */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { RowFilter } from './row-filter.ts';
import { paragraphsOf, type Sample, SampleReader, sampleFormatOf } from './samples.ts';

/** Reads a file in blocks of so many bytes, and keeps its empty rows. */
function readSamples(file: string, text: string, blockBytes = 7): Sample[] {
  const bytes = new TextEncoder().encode(text);
  if (sampleFormatOf(bytes)?.name !== 'JSON') return [...paragraphsOf(file, text)];
  const reader = new SampleReader(file, new RowFilter(file));
  const samples: Sample[] = [];
  for (let at = 0; at < bytes.length; at += blockBytes) {
    samples.push(...reader.push(bytes.subarray(at, at + blockBytes)));
  }
  reader.end();
  return samples;
}

const message = fc.record({
  role: fc.constantFrom('user', 'model'),
  content: fc.string().filter((text) => text.trim() !== ''),
});
const samples = fc.array(fc.array(message, { minLength: 1, maxLength: 4 }), { minLength: 1 });
const ending = fc.constantFrom('\n', '\r\n', '\n\n', '\n \n');

test('reads JSON lines of messages in both formats', async () => {
  await fc.assert(
    fc.property(samples, ending, fc.boolean(), (all, end, bare) => {
      const text = all
        .map((one) => JSON.stringify(bare ? one : { id: 1, messages: one }))
        .join(end);
      expect(readSamples('f', text).map(({ content }) => content)).toEqual(all);
    }),
  );
});

const word = fc.stringMatching(/^[a-z .,]{0,8}[a-z]$/);
const paragraphs = fc.array(fc.array(word, { minLength: 1, maxLength: 3 }), { minLength: 1 });

test('text between blank lines becomes one user turn', async () => {
  await fc.assert(
    fc.property(paragraphs, fc.constantFrom('\n', '\r\n'), fc.nat(3), (all, end, blank) => {
      const between = end + `  ${end}`.repeat(1 + blank);
      const text = all.map((lines) => lines.join(end)).join(between) + end;
      const wanted = all.map((lines) => [{ role: 'user', content: lines.join('\n') }]);
      expect(readSamples('f', text).map(({ content }) => content)).toEqual(wanted);
    }),
  );
});

test('a sample records its line number', () => {
  const places = readSamples('f', '\na\nb\n\n\nc').map(({ place }) => place);
  expect(places).toEqual(['line 2', 'line 6']);
  expect(readSamples('f', '\n[{"role":"r","content":""}]')[0]?.place).toBe('line 2');
});

test.each([
  ['{"messages":[]}', 'every row is empty or incomplete; line 1'],
  ['{"messages":1}', 'line 1: its messages are not a list'],
  ['[{"role":"user","content":["x"]}]', 'message 1 has no text'],
  ['{"messages":[{"content":"x"}]}', 'message 1 has no role'],
  ['[{"role":"user","content":"x"}', 'line 1: the file ends before'],
  ['{"text":"a"}\n{"text":"b\n{"text":"c"}', 'line 2: unterminated string'],
  ['{"text":"a"}\n{"text":b}', 'line 2: expected a value'],
  ['{"text":"a"}\nb', 'line 2: a value must start with'],
  ['{"text":"a"}}', 'line 1: a value must start with'],
  ['[{"text":"a"},]', 'sample 2: expected a value'],
  ['['.repeat(101), 'more than 100 deep'],
])('%s is refused', (text, why) => {
  expect(() => readSamples('f', text)).toThrow('QD-8409');
  expect(() => readSamples('f', text)).toThrow(why);
});

test('a file of blank lines has no sample', () => {
  expect(() => readSamples('f', ' \n\r\n')).toThrow('QD-8410');
});

const asked = [
  { role: 'user', content: 'What is a whale?' },
  { role: 'assistant', content: 'A large animal.' },
];
const [{ content: question = '' } = {}, { content: answer = '' } = {}] = asked;

test.each<[string, unknown]>([
  ['messages', { messages: asked }],
  [
    'ShareGPT',
    {
      conversations: [
        { from: 'human', value: question },
        { from: 'gpt', value: answer },
      ],
    },
  ],
  ['Alpaca', { instruction: question, input: '', output: answer }],
  ['a prompt and its response', { prompt: question, response: answer }],
  ['a prompt of messages', { prompt: asked.slice(0, 1), completion: asked.slice(1) }],
  [
    'content in parts',
    {
      messages: asked.map(({ role, content }) => ({
        role,
        content: [{ type: 'text', text: content }],
      })),
    },
  ],
])('reads %s as a conversation, from JSON lines or a multi-line array', (_form, sample) => {
  const lines = `${JSON.stringify(sample)}\n\n${JSON.stringify(sample)}\n`;
  expect(readSamples('f', lines).map(({ content }) => content)).toMatchObject([asked, asked]);
  for (const list of [
    JSON.stringify([sample, sample]),
    JSON.stringify([sample, sample], null, 2),
  ]) {
    expect(readSamples('f', list).map(({ content }) => content)).toMatchObject([asked, asked]);
  }
});

test('joins an input to its instruction, and passes tool calls to the template', () => {
  const alpaca = JSON.stringify({ instruction: 'Add', input: '1 and 2', output: '3' });
  expect(readSamples('f', alpaca)[0]?.content[0]).toMatchObject({ content: 'Add\n\n1 and 2' });
  const calls = [{ function: { name: 'add', arguments: { a: 1 } } }];
  const tools = [{ role: 'assistant', content: null, tool_calls: calls }];
  expect(readSamples('f', JSON.stringify(tools))[0]?.content).toEqual([
    { role: 'assistant', content: '', tool_calls: calls },
  ]);
});
