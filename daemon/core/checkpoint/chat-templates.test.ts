import { expect, test } from 'vitest';
import { chooseTemplates, isTemplateFile, templateOfFile } from './chat-templates.ts';

const file = (entries: Record<string, string>) => new Map(Object.entries(entries));
const none = { files: file({}), json: undefined, tokenizerConfig: {} };
const named = (...names: string[]) => names.map((name) => ({ name, template: name.toUpperCase() }));

test('a standalone template file wins, and a differing older template is reported', () => {
  const sources = {
    ...none,
    files: file({ 'chat_template.jinja': 'new' }),
    tokenizerConfig: { chat_template: 'old' },
  };
  expect(chooseTemplates(sources)).toEqual({
    templates: [{ name: 'default', text: 'new' }],
    notices: [
      'tokenizer_config.json has a different chat template from chat_template.jinja, which is the one used',
    ],
  });
  const same = { ...sources, tokenizerConfig: { chat_template: 'new' } };
  expect(chooseTemplates(same).notices).toEqual([]);
});

test('additional templates keep their names, from a folder or from a list', () => {
  const folder = file({
    'chat_template.jinja': 'D',
    'additional_chat_templates/tool_use.jinja': 'T',
  });
  const expected = [
    { name: 'default', text: 'D' },
    { name: 'tool_use', text: 'T' },
  ];
  expect(chooseTemplates({ ...none, files: folder }).templates).toEqual(expected);
  const list = [
    { name: 'tool_use', template: 'T' },
    { name: 'default', template: 'D' },
  ];
  expect(chooseTemplates({ ...none, tokenizerConfig: { chat_template: list } }).templates).toEqual(
    expected,
  );
});

test('reports a template list without a default', () => {
  const { templates, notices } = chooseTemplates({
    ...none,
    tokenizerConfig: { chat_template: named('chat') },
  });
  expect(templates).toEqual([{ name: 'chat', text: 'CHAT' }]);
  expect(notices).toEqual([
    'tokenizer_config.json has no default chat template: programs must select one by name',
  ]);
});

test('templates are read only from known locations', () => {
  const files = ['chat_template.jinja', 'additional_chat_templates/a.jinja'];
  const others = [
    'a.jinja',
    'additional_chat_templates/a.txt',
    'additional_chat_templates/b/a.jinja',
  ];
  expect([...files, ...others].filter(isTemplateFile)).toEqual(files);
});

test('extracts the template from a JSON file', () => {
  expect(templateOfFile('a.jinja', '{{ bos_token }}{"a": 1}')).toBe('{{ bos_token }}{"a": 1}');
  expect(templateOfFile('tokenizer_config.json', '{ "chat_template": "T" }')).toBe('T');
  expect(templateOfFile('config.json', '{"a": 1}')).toBeUndefined();
});
