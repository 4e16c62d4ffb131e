/**
 * Goal: of an export counts what its user saw last, and nothing that nobody said. Method: one conversation
 * written as each program exports it, with an answer that was made again and everything else that exports have.
 */

import { expect, test } from 'vitest';
import { type Content, conversationsOf } from './conversation.ts';
import { RowFilter } from './row-filter.ts';
import { SampleReader } from './samples.ts';

type Fields = Readonly<Record<string, unknown>>;

const read = (value: unknown): Content[] =>
  conversationsOf(JSON.parse(JSON.stringify(value)), (why) => {
    throw new Error(why);
  });

const seen = [
  { role: 'user', content: 'What is a whale?' },
  { role: 'assistant', content: 'A large animal.' },
  { role: 'user', content: 'How old does it get?' },
  { role: 'assistant', content: 'Some get two hundred years old.' },
];
const [whale, animal, age, old] = seen.map(({ content }) => content);

/** A node of ChatGPT's tree, made `at` seconds after the first. */
function node(at: number, parent: number | null, role: string, content: unknown, more?: Fields) {
  const parts = typeof content === 'string' ? { content_type: 'text', parts: [content] } : content;
  const message = { author: { role }, create_time: 1718270000 + at, content: parts, ...more };
  return [`n${at}`, { id: `n${at}`, message, parent: parent === null ? 'root' : `n${parent}` }];
}

const mapping = Object.fromEntries([
  ['root', { id: 'root', message: null, parent: null, children: ['n1'] }],
  node(1, null, 'system', 'You are ChatGPT.'),
  node(2, 1, 'user', 'Call me Ishmael.', {
    metadata: { is_visually_hidden_from_conversation: true },
  }),
  node(3, 2, 'user', {
    content_type: 'multimodal_text',
    parts: [{ content_type: 'image_asset_pointer', asset_pointer: 'sediment://file_0' }, whale],
  }),
  node(4, 3, 'assistant', { content_type: 'thoughts', thoughts: [{ content: 'A whale …' }] }),
  node(5, 4, 'assistant', { content_type: 'code', text: 'search("whale")' }, { recipient: 'web' }),
  node(6, 5, 'tool', 'One million results'),
  node(7, 6, 'assistant', `${animal}\ue200cite\ue202turn0search0\ue201`, { recipient: 'all' }),
  node(8, 7, 'user', {
    content_type: 'multimodal_text',
    parts: [
      { content_type: 'audio_transcription', text: age, direction: 'in' },
      { content_type: 'real_time_user_audio_video_asset_pointer' },
    ],
  }),
  node(9, 8, 'assistant', 'I do not know.'),
  node(10, 8, 'assistant', 'Some get \ue200entity\ue202["age","two hundred"]\ue201 years old.'),
]);

test('ChatGPT exports: follows the branch to the current node, or else to the newest', () => {
  expect(read({ title: 'Whales', mapping, current_node: 'n10' })).toEqual([seen]);
  expect(read({ title: 'Whales', mapping })).toEqual([seen]);
  expect(read([{ mapping, current_node: 'n7' }, { mapping }])).toEqual([seen.slice(0, 2), seen]);
  expect(read({ conversations: [{ mapping }] })).toEqual([seen]);
});

test('Claude exports: reads text and voice messages on the branch to the current leaf', () => {
  const entry = (uuid: string, sender: string, content: unknown, more?: Fields) => ({
    ...{ uuid, sender, text: 'This block is not supported.', content, ...more },
  });
  const chat_messages = [
    entry('a', 'human', [], { text: whale }),
    entry('b', 'assistant', [
      { type: 'thinking', thinking: 'A whale …' },
      { type: 'tool_use', name: 'web_search', input: {} },
      { type: 'tool_result', content: [{ type: 'text', text: 'One million results' }] },
      { type: 'text', text: animal },
    ]),
    entry('c', 'human', [{ type: 'voice_note', title: 'Voice', text: age }]),
    entry('d', 'assistant', [{ type: 'text', text: old }]),
  ];
  expect(read([{ uuid: '1', name: 'Whales', chat_messages }])).toEqual([seen]);

  const parents = [null, 'a', 'b', 'c'];
  const tree = chat_messages.map((each, at) => ({ ...each, parent_message_uuid: parents[at] }));
  const again = { ...entry('e', 'assistant', 'I do not know.'), parent_message_uuid: 'c' };
  const chat = { uuid: '1', current_leaf_message_uuid: 'd', chat_messages: [...tree, again] };
  expect(read(chat)).toEqual([seen]);
});

test('Open WebUI exports: follows the branch to the current id, without reasoning or tool calls', () => {
  const thought =
    '<details type="reasoning" done="true" duration="2">\n<summary>Thought</summary>\n> A whale …\n</details>\n';
  const messages = {
    a: { id: 'a', parentId: null, role: 'user', content: whale, files: [{ type: 'image' }] },
    b: { id: 'b', parentId: 'a', role: 'assistant', content: `${thought}${animal}` },
    c: { id: 'c', parentId: 'b', role: 'user', content: age },
    d: { id: 'd', parentId: 'c', role: 'assistant', content: `<think>Old</think>\n${old}` },
    e: { id: 'e', parentId: 'c', role: 'assistant', content: 'I do not know.' },
  };
  const chat = { title: 'Whales', history: { messages, currentId: 'd' }, messages: [] };
  expect(read([{ id: '1', title: 'Whales', chat }])).toEqual([seen]);
});

test('an empty conversation yields no sample', () => {
  expect(read([{ mapping: {} }, { uuid: '1', chat_messages: [] }])).toEqual([]);
});

test('turns start with the user and alternate, as templates require', () => {
  const chat_messages = ['assistant', 'human', 'human', 'assistant', 'assistant'].map(
    (sender, at) => ({ sender, text: `${at}` }),
  );
  expect(read({ chat_messages })).toEqual([
    [
      { role: 'user', content: '1\n\n2' },
      { role: 'assistant', content: '3\n\n4' },
    ],
  ]);
});

test('a cycle of parent links does not hang the reader', () => {
  const circle = {
    a: { parent: 'b', message: { role: 'user', content: 'x' } },
    b: { parent: 'a' },
  };
  expect(read({ mapping: circle, current_node: 'a' })).toEqual([[{ role: 'user', content: 'x' }]]);
});

test('images embedded in an export are not kept in memory', () => {
  const mebibyte = 'A'.repeat(1024 * 1024);
  const messages = { a: { parentId: null, role: 'user', content: whale } };
  const begin = `[{"chat":{"history":{"messages":${JSON.stringify(messages)}},"files":[{"url":"data:image/png;base64,`;
  const reader = new SampleReader('f', new RowFilter('f'));
  const push = (text: string): number => [...reader.push(new TextEncoder().encode(text))].length;
  push(begin);
  for (let size = 0; size < 70; size++) push(mebibyte);
  expect(push('"}]}}]')).toBe(1);
  reader.end();

  // Any other text of that length is refused.
  const other = new SampleReader('f', new RowFilter('f'));
  void [...other.push(new TextEncoder().encode('[{"text":"'))];
  const block = new TextEncoder().encode(mebibyte);
  expect(() => {
    for (let size = 0; size < 70; size++) void [...other.push(block)];
  }).toThrow('sample 1 has more than 64 MiB');
});
