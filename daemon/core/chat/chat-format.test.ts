import { expect, test } from 'vitest';
import { FaultError } from '../../../proto/fault.ts';
import { calibrationFaults } from '../calibration/faults.ts';
import { inferChatFormat, type RenderChat } from './chat-format.ts';

const tokens = { bos: '<s>', ends: ['</s>', ''], specials: ['<s>', '</s>', '<e', '<end>'] };
const tagged: RenderChat = (messages, addGenerationPrompt) =>
  `<s>${messages.map(({ role, content }) => `[${role}]${content}<end>\n`).join('')}${addGenerationPrompt ? '[assistant]' : ''}`;

test('keeps a default system prompt, drops BOS, and finds an undeclared stop token', () => {
  const render: RenderChat = (messages, add) =>
    tagged(
      messages[0]?.role === 'system' ? messages : [{ role: 'system', content: 'Hi' }, ...messages],
      add,
    );
  const { delimiters, stops } = inferChatFormat(render, tokens);
  expect(delimiters).toEqual({
    beforeUser: '[system]Hi<end>\n[user]',
    beforeSystem: '[system]',
    systemToUser: '<end>\n[user]',
    userToAssistant: '<end>\n[assistant]',
    assistantToUser: '<end>\n[user]',
    generationPrompt: '<end>\n[assistant]',
  });
  expect(stops).toEqual(['<end>', '</s>']);
});

test('puts a system prompt that the template refuses into the first message', () => {
  const render: RenderChat = (messages, add) => {
    if (messages[0]?.role === 'system') throw new FaultError(calibrationFaults.vocabulary);
    return tagged(messages, add);
  };
  const { delimiters } = inferChatFormat(render, tokens);
  expect(delimiters).toMatchObject({ beforeSystem: '[user]', systemToUser: '\n\n' });
});

test.each<[string, RenderChat]>([
  ['numbers its turns', (messages) => messages.map(({ content }, at) => at + content).join('')],
  ['forgets earlier turns', (messages, add) => tagged(messages.slice(-1), add)],
  ['ignores the messages', () => ''],
])('finds no delimiters in a template that %s', (_, render) => {
  expect(inferChatFormat(render, tokens).delimiters).toBeUndefined();
});
