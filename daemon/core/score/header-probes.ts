/** The conversations and texts on which two headers are compared. */

export interface ChatProbe {
  /** The name to show in messages. */
  readonly name: string;
  readonly messages: readonly { readonly role: string; readonly content: string }[];
  readonly tools?: readonly object[];
}

const question = { role: 'user', content: 'What is the weather in Oslo?' };
const answer = { role: 'assistant', content: 'It is raining.' };
const weather = {
  name: 'get_weather',
  description: 'Returns the weather in a city.',
  parameters: {
    type: 'object',
    properties: { city: { type: 'string', description: 'The name of the city.' } },
    required: ['city'],
  },
};

export const CHAT_PROBES: readonly ChatProbe[] = [
  { name: 'a question', messages: [question] },
  { name: 'a system prompt', messages: [{ role: 'system', content: 'Be brief.' }, question] },
  {
    name: 'a second turn',
    messages: [question, answer, { role: 'user', content: 'And tomorrow?' }],
  },
  {
    name: 'a list of tools',
    messages: [question],
    tools: [{ type: 'function', function: weather }],
  },
];

/** Pre-tokenizers differ in how they treat digits, contractions, case, white space, punctuation and marks. */
export const TEXT_PROBES: readonly string[] = [
  'The weather is fine.',
  'in 2024, 1234567 or 3.14159',
  'a  1 b   20 c\t300 1000 00',
  "I'm sure it's what THEY'RE, DON'T",
  'getElementById XMLHttpRequest',
  'if (x) {\n    return y;\n}\n\n',
  'one  two   three \n\n\n\tfour\r\n',
  '(the) "the" -the .the _the /the',
  'a.\n\nb:\n/c ... --> !?',
  ' leading and trailing ',
  'Größe, déjà vu, Привет, мир',
  '你好，世界123 こんにちは 안녕',
  'नमस्ते दुनिया สวัสดี مرحبا',
  'cafe\u0301 🙂👍🏽',
];
