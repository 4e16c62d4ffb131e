/** Goal: a row of training data gives the tokens of the text that its trainer saw. */

import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { openSource, openSourceFile } from '../../daemon/adapters/disk/source/source-directory.ts';
import { openChatTemplate } from '../../daemon/adapters/text/chat-template.ts';
import { readTable } from '../../daemon/adapters/text/tables.ts';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { describeModel } from '../../daemon/core/models/families.ts';
import type { Model } from '../../daemon/core/models/family.ts';
import {
  type OpenedCalibration,
  openCalibration,
} from '../../daemon/roles/inputs/open-calibration.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { type CalibrationRequest, calibrationRequest } from '../../proto/requests/requests.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const ports = {
  openFile: openSourceFile,
  splitPath: (path: string) => ({ file: basename(path) }),
  kernels: { sha256File: async (path: string) => sha256(readFileSync(path)) },
  sha256,
  openTokenizer: openTextTokenizer,
  openTemplate: openChatTemplate,
  readTable,
  textDirectory: join(root, 'daemon/texts'),
};

const directory = mkdtempSync(join(tmpdir(), 'quantd-calibration-'));
let model: Model;
beforeAll(async () => {
  const source = await openSource(join(root, 'fixtures/tiny-gemma4'), {
    hashFile: async () => sha256(new Uint8Array()),
  });
  model = describeModel((await openCheckpoint(source)).checkpoint, 'x');
  await source.close();
});
afterAll(() => rmSync(directory, { recursive: true }));

const at = (name: string): string => join(directory, name);
function write(name: string, content: string | Uint8Array): string {
  writeFileSync(at(name), content);
  return name;
}

async function open(
  names: readonly string[],
  more: Partial<CalibrationRequest> = {},
  of: Model = model,
): Promise<OpenedCalibration> {
  const files = names.map((name) => ({ path: at(name), given: `given/${name}` }));
  return openCalibration(calibrationRequest.parse({ files, ctx: 16, ...more }), of, ports);
}

/** The fixture's model with another template, or none. */
function withTemplate(template: string | undefined): Model {
  const key = 'tokenizer.chat_template';
  const rest = model.vocabulary.filter((entry) => entry.key !== key);
  const own = { key, value: { type: 'string' as const, value: template ?? '' } };
  return { ...model, vocabulary: template === undefined ? rest : [...rest, own] };
}

const whale = 'The whale, it seems, was not the only one; and the captain said so, twice.\n'.repeat(
  4,
);

const TEMPLATE = `{{ tools | tojson if tools }}{% for m in messages %}<|turn>{{ m.reasoning_content }}{{ m.content }}{% endfor %}{{ '<|turn>' if add_generation_prompt }}`;
const user = { role: 'user', content: whale };
const reply = { role: 'assistant', content: 'Yes.' };
const plain = `<|turn>${whale}<|turn>Yes.`;
const openRow = (row: object, template = TEMPLATE) => {
  const files = [{ path: at(write('row.jsonl', JSON.stringify(row))), given: 'row.jsonl' }];
  const request = calibrationRequest.parse({ files, ctx: 16, recognize: true });
  return openCalibration(request, withTemplate(template), ports);
};
const expectText = async (opened: OpenedCalibration, text: string, parseSpecial = true) => {
  const { calibration, files } = await open([write('wanted.txt', text)], { parseSpecial });
  expect(opened.calibration.chunks).toEqual(calibration.chunks);
  expect(opened.files[0]?.tokens).toBe(files[0]?.tokens);
};

test.each([
  [
    'reasoning',
    { messages: [user, { ...reply, reasoning_content: 'So. ' }] },
    `<|turn>${whale}<|turn>So. Yes.`,
  ],
  ['tools', { messages: [user, reply], tools: [{ name: 'f' }] }, `[{"name": "f"}]${plain}`],
  ['lone prompts', { prompt: whale }, `<|turn>${whale}<|turn>`],
])('the chat template receives %s', async (_, row, text) => {
  await expectText(await openRow(row), text);
});

test('a formatted row has its control tokens and one BOS; a plain text gets advice', async () => {
  const text = `<bos>${plain}`;
  await expectText(await openRow({ text }), plain);
  expect((await open([write('turns.txt', text)])).notices.join()).toContain('--parse-special');
});

test('names the parts that the template leaves out', async () => {
  const row = { messages: [user, { ...reply, thinking: 'So.' }], tools: [{ name: 'f' }] };
  expect((await openRow(row)).notices).toContain(
    'the chat template leaves out the reasoning of row.jsonl',
  );
});

test('uses the plain messages if the template rejects tools or omits calls', async () => {
  const row = { messages: [user, reply], tools: [{ name: 'f' }] };
  const strict = await openRow(row, `{{ raise_exception('no tools') if tools }}${TEMPLATE}`);
  await expectText(strict, plain);
  expect(strict.notices.join()).toContain('(no tools)');
  const call = { role: 'tool_call', content: '{"name":"f"}' };
  await expectText(
    await openRow({ messages: [user, call] }),
    `<|turn>${whale}<|turn>${call.content}`,
  );
});

test('reports an unused dataset column', async () => {
  const name = write('math.csv', `Problem,Solution,Proof\n"${whale}",Yes.,"So: ${whale}"\n`);
  const opened = await open([name], { recognize: true }, withTemplate(TEMPLATE));
  await expectText(opened, plain);
  expect(opened.notices.join()).toContain('the text in "proof"');
});

test('says how to export what save_to_disk has written', async () => {
  mkdirSync(at('saved'));
  write('saved/state.json', '{}');
  for (const name of ['saved', write('saved/data.arrow', Buffer.from('ffffffff7801', 'hex'))])
    await expect(open([name])).rejects.toMatchObject({
      detail: { hint: expect.stringContaining('to_json') },
    });
});
