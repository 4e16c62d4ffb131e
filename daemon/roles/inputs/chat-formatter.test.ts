/** Goal: a template gets a conversation in a form that it accepts. */

import { expect, test } from 'vitest';
import { openChatTemplate } from '../../adapters/text/chat-template.ts';
import { ChatFormatter } from './chat-formatter.ts';

const label = { kind: 'chat', tools: undefined } as const;
const question = { role: 'user', content: 'sum?' };
const call = (values: string | { a: boolean }) => ({
  role: 'assistant',
  content: '',
  tool_calls: [{ function: { arguments: values } }],
});
const ARGUMENTS = 'messages[0].tool_calls[0].function.arguments';

function open(template: string): ChatFormatter {
  return new ChatFormatter(() => openChatTemplate(template, { namedTexts: {} }));
}

test('strftime_now has a fixed date', () => {
  const template = "{{ strftime_now('%A, %B %d, %Y') }}";
  expect(open(template).format([question], { label }).text).toBe('Thursday, January 15, 2026');
});

test.each([
  [`{% for k, v in ${ARGUMENTS} | items %}{{ k }}={{ v }}{% endfor %}`, call('{"a":4}'), 'a=4'],
  [`{{ 'f' + ${ARGUMENTS} }}`, call({ a: true }), 'f{"a":true}'],
  [`{{ ${ARGUMENTS}.a }} {{ ${ARGUMENTS}.a | string }}`, call({ a: true }), 'True True'],
  ["{{ 'to ' + messages[0].content[0].to }}", { ...question, parts: [{ to: 'de' }] }, 'to de'],
  ['{% for part in messages[0].content %}{{ part.text }}{% endfor %}', question, 'sum?'],
])('the template %s gets messages in the form that it needs', (template, message, text) => {
  expect(open(template).format([message]).text).toBe(text);
});

test.each([
  ["m.role == 'system'", { role: 'system', content: 'x' }, /use the roles/],
  ['m.tool_calls', call('{}'), /tool calls/],
  ['true', { role: 'system', content: 'x' }, /write conversations/],
])('the hint names the cause if a template rejects %s', (condition, message, hint) => {
  const template = `{% for m in messages %}{{ raise_exception('no') if ${condition} }}{% endfor %}`;
  let found: string | undefined;
  try {
    open(template).format([question, message]);
  } catch (error) {
    found = Object(error).toMessage().hint;
  }
  expect(found).toMatch(hint);
});

test.each([
  ['knows tools', '{{ tools[0] if tools }}: {{ messages[1].tool_calls[0] }}', 'add: call'],
  [
    'prints no tools',
    '{% for m in messages %}{{ m.role }}: {{ m.content }};{% endfor %}',
    'user: ["add"]\n\nsum?;assistant: ["call"];user: 3;',
  ],
])('handles tool calls with a template that %s', (_, template, text) => {
  const messages = [
    question,
    { role: 'assistant', content: '', tool_calls: ['call'] },
    { role: 'tool', content: '3' },
  ];
  expect(open(template).format(messages, { label: { kind: 'tools', tools: ['add'] } }).text).toBe(
    text,
  );
});

test('a template that prints calls only without content gets null', () => {
  const template = `{{ ${ARGUMENTS} | tojson if messages[0].content is none }}`;
  expect(open(template).format([call({ a: true })]).text).toBe('{"a": true}');
});

test("only the user's own data is rendered as transformers does it", () => {
  const template = '{{ tools is none }}\r\n.';
  expect(open(template).format([question]).text).toBe('True\n.');
  expect(open(template).format([question], { label }).text).toBe('False\r\n.');
});
