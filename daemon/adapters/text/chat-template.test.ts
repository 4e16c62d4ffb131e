/** Goal: templates frame what they are given and can do nothing else. Method: hostile ones. */

import { expect, test } from 'vitest';
import { openChatTemplate } from './chat-template.ts';

const namedTexts = { bos_token: '<bos>', eos_token: '<eos>' };
const messages = [
  { role: 'user', content: 'Hello {{ there }}' },
  { role: 'model', content: 'é🙂\n' },
];
const render = (template: string): string =>
  openChatTemplate(template, { namedTexts }).render(messages);

test('renders a conversation', () => {
  const template =
    "{{ bos_token }}{% for m in messages %}{{ '<|turn>' + m['role'] + '\n' + m.content + '<turn|>\n' }}{% endfor %}{% if add_generation_prompt %}no{% endif %}";
  expect(render(template)).toBe(
    '<bos><|turn>user\nHello {{ there }}<turn|>\n<|turn>model\né🙂\n<turn|>\n',
  );
});

test('trims white space around block tags, as chat templates expect', () => {
  expect(
    render('{% for m in messages %}\n  {%- if true %}\n{{ m.role }};\n  {% endif %}\n{% endfor %}'),
  ).toBe('user;\nmodel;\n');
});

test('a template that tests for strftime_now keeps its own date', () => {
  expect(render("{{ strftime_now('%d') if strftime_now is defined else 'none' }}")).toBe('none');
});

test('range() works, and refuses huge or endless ranges', () => {
  expect(render('{{ range(2, 8, 3)[1] }}{% for i in range(3) %}{{ i }}{% endfor %}')).toBe('5012');
  expect(render('{% for i in range(3, 0, -2) %}{{ i }}{% endfor %}')).toBe('31');
  for (const endless of ['range(1000000000)', 'range(0, 5, 0)', 'range(0, 1, 0.000001)']) {
    expect(() => render(`{{ ${endless} }}`)).toThrow(/QD-8433.*range/);
  }
});

test.each([
  ['{% for %}', 'QD-8432'],
  ['{{ raise_exception("roles must alternate") }}', 'roles must alternate'],
  ['{{ nothing.of.this() }}', 'QD-8433'],
  ['{% macro f() %}{{ f() }}{% endmacro %}{{ f() }}', 'QD-8433'],
  ['{{ messages.constructor.constructor("return process")() }}', 'QD-8433'],
  ['{{ bos_token.__proto__.x() }}', 'QD-8433'],
])('%s is refused', (template, output) => {
  expect(() => render(template)).toThrow(output);
});

test('a template that runs too long is stopped', () => {
  const loop = (inner: string): string => `{% for i in range(100000) %}${inner}{% endfor %}`;
  expect(() => render(loop(loop(loop(''))))).toThrow('QD-8434');
});

test("a template with a clock gets today's date in place of its own", () => {
  const template = "{{ strftime_now('%FT%T') if strftime_now is defined else '2024-07-26' }}";
  const text = openChatTemplate(template, { namedTexts, hasClock: true }).render(messages);
  // The hour that daylight saving repeats is ambiguous.
  expect(Math.abs(Date.parse(text) - Date.now())).toBeLessThan(2 * 3_600_000);
});

test.each([
  [`{{ {'a': [true, none, "it's", 1.5]} | string }}`, `{'a': [True, None, "it's", 1.5]}`],
  ["{{ ['a', 'b'] | reject('in', ['a']) | join }}", 'b'],
  ["{% set d = {'a': 1} %}{{ [dict(d, b=2), d] | tojson }}", '[{"a": 1, "b": 2}, {"a": 1}]'],
  ['{% if true %}\r\na\r\nb{% endif %}', 'a\nb'],
  [
    '{{ false is sameas false }} {{ 0 is sameas false }} {{ u is not sameas false }}',
    'True False True',
  ],
  ['{{ messages | length is divisibleby(2) and 4 is not divisibleby 3 }}', 'True'],
  ["{{ 'user' is eq messages[0].role }} {{ 1 is in [2 is gt 1] }}", 'True True'],
  [
    "{{ 'us' in ('user',) }} {{ (1, 2,) | length }} {{ () | length }} {{ range(2,) | length }}",
    'False 2 0 2',
  ],
  ["{{ [3, 1] | min }} {{ (messages | max(attribute='role')).role }}", '1 user'],
  [
    "{{ ['a', 'A'] | unique | join }} {{ ['a', 'A'] | unique(case_sensitive=true) | join }}",
    'a aA',
  ],
  ["{{ messages | selectattr('role', 'ne', 'user') | join(',', attribute='role') }}", 'model'],
  ["{{ [' a', ''] | select | map('trim') | map('upper') | list }}", "['A']"],
  ["{{ u | length }}{{ u | trim }}{% for x in u %}x{% endfor %}{{ u in ['a'] }}", '0False'],
  ["{{ '1' == 1 }} {{ u == none }} {{ {'a': [1]} == {'a': [1]} }}", 'False False True'],
  [
    "{{ 'xax'.lstrip('x') }} {{ 'a,b,c'.rsplit(',', 1) }} {{ '{}={}'.format('a', 1) }}",
    "ax ['a,b', 'c'] a=1",
  ],
  ["{{ '=' * 2 }}{{ '%s%d' | format('a', 1) }}{{ 'a B' | capitalize }}", '==a1A b'],
  ['{% for k, v in {512: 1, 0: 2} | dictsort %}{{ k + v }} {% endfor %}{{ {1: 2}[1] }}', '2 513 2'],
  ['{% for x in [1, 2, 3] %}{{ x }}{% if x == 2 %}{% break %}{% endif %}-{% endfor %}.', '1-2.'],
  ['{% for x in [1, 2] %}{{ x }}{% if x == 1 %}{% continue %}{% endif %}-{% endfor %}', '12-'],
  ['{% for x in [1, 2] %}{% if x == 1 %}{% set y = 5 %}{% endif %}{{ y }};{% endfor %}', '5;;'],
])('renders %j as Python does', (template, text) => {
  expect(render(template)).toBe(text);
});

test('the basic dialect stays as it is, but takes the syntax that it lacked', () => {
  const basic = (text: string) => openChatTemplate(text, { namedTexts }).render([], {}, 'basic');
  expect(basic("{{ ['a'] }}")).toBe('["a"]');
  expect(basic('{{ [2, 1] | min is sameas 1 }}')).toBe('True');
});

test('a filter that quantd lacks is not blamed on the messages', () => {
  const detail = {
    why: 'unknown filter: wordwrap',
    hint: expect.stringContaining('fix the template'),
  };
  expect(() => render("{{ 'a' | wordwrap }}")).toThrow(expect.objectContaining({ detail }));
});
