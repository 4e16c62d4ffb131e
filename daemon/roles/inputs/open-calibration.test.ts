/**
 * Goal: a calibration is read as docs/calibration.md says. Method: files in a directory of the test,
 * the vocabulary of a fixture, and ids put together by hand from what the tokenizer gives.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { FaultError } from '../../../proto/fault.ts';
import { type CalibrationRequest, calibrationRequest } from '../../../proto/requests/requests.ts';
import { openSource, openSourceFile } from '../../adapters/disk/source/source-directory.ts';
import { openChatTemplate } from '../../adapters/text/chat-template.ts';
import { readTable } from '../../adapters/text/tables.ts';
import { openTextTokenizer } from '../../adapters/text/text-tokenizer.ts';
import { CALIBRATION_BYTES_MAX } from '../../core/calibration/text.ts';
import { vocabularyOf } from '../../core/calibration/vocabulary.ts';
import { isUsersText } from '../../core/importance/text-names.ts';
import { describeModel } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { type OpenedCalibration, openCalibration } from './open-calibration.ts';
import { openCheckpoint } from './open-checkpoint.ts';

const root = fileURLToPath(new URL('../../..', import.meta.url));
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

async function faultOf(work: Promise<unknown>): Promise<object> {
  try {
    await work;
  } catch (error) {
    if (error instanceof FaultError) return error.toMessage();
    throw error;
  }
  throw new Error('nothing was refused');
}

async function idsOf(text: string, parseSpecial = false): Promise<number[]> {
  return [...(await openTextTokenizer(vocabularyOf(model), { parseSpecial }).encode(text))];
}

const BOS = 2;
const whale = 'The whale, it seems, was not the only one; and the captain said so, twice.\n'.repeat(
  4,
);

test('a text is prefixed with BOS and split into chunks that each start with BOS', async () => {
  const { calibration, files } = await open([write('whale.txt', whale)]);
  const ids = [BOS, ...(await idsOf(whale))];
  const wanted = Array.from({ length: Math.floor(ids.length / 16) }, (_, chunk) => [
    BOS,
    ...ids.slice(16 * chunk + 1, 16 * chunk + 16),
  ]);
  expect(calibration.chunks.map((chunk) => [...chunk])).toEqual(wanted);
  expect(calibration.bos).toBe(BOS);
  expect(files).toEqual([
    {
      name: 'whale.txt',
      sha256: createHash('sha256').update(whale).digest('hex'),
      bytes: whale.length,
      tokens: ids.length,
      chunks: wanted.length,
      chat: false,
    },
  ]);
});

test('texts follow each other and never share a chunk', async () => {
  const [a, b] = [write('a.txt', whale), write('b.txt', `Other words. ${whale}`)];
  const [first, second, both] = [await open([a]), await open([b]), await open([a, b])];
  expect(both.calibration.chunks).toEqual([
    ...first.calibration.chunks,
    ...second.calibration.chunks,
  ]);
  expect(both.calibration.datasets).toEqual(['a.txt', 'b.txt']);
});

test('special tokens are treated as plain text by default', async () => {
  const file = write('special.txt', `<|turn>${whale}`);
  const [plain, parsed] = [await open([file]), await open([file], { parseSpecial: true })];
  expect(parsed.calibration.chunks[0]?.[1]).toBe(5);
  expect(plain.files[0]?.tokens).toBeGreaterThan(parsed.files[0]?.tokens ?? 0);
});

test('a byte order mark changes nothing, CR LF does', async () => {
  const digest = async (text: string): Promise<Uint8Array> =>
    (await open([write('mark.txt', text)])).calibration.digest;
  expect(await digest(`\ufeff${whale}`)).toEqual(await digest(whale));
  expect(await digest(whale.replaceAll('\n', '\r\n'))).not.toEqual(await digest(whale));
});

test('each sample is rendered by the chat template, with exactly one BOS', async () => {
  const [one, two] = [`What of ${whale.trim()}`, 'And the ship?\nWhere is she now?'];
  const framed = (text: string): string => `<bos><|turn>user\n${text}<turn|>\n`;
  const wanted = [...(await idsOf(framed(one), true)), ...(await idsOf(framed(two), true))];
  expect(wanted.filter((id) => id === BOS)).toHaveLength(2);

  const turn = (content: string): string => JSON.stringify([{ role: 'user', content }]);
  const lines = await open([write('s.jsonl', `${turn(one)}\n${turn(two)}\n`)], { chat: true });
  const text = await open([write('s.txt', `\n${one}\n\n \n${two}\n`)], { chat: true });
  for (const { calibration, files } of [lines, text]) {
    expect(files[0]?.tokens).toBe(wanted.length);
    const [first = new Int32Array()] = calibration.chunks;
    expect([...first]).toEqual(wanted.slice(0, 16));
  }
  expect(text.calibration.digest).toEqual(lines.calibration.digest);
});

/** The fixture's model with another template, or none. */
function withTemplate(template: string | undefined): Model {
  const key = 'tokenizer.chat_template';
  const rest = model.vocabulary.filter((entry) => entry.key !== key);
  const own = { key, value: { type: 'string' as const, value: template ?? '' } };
  return { ...model, vocabulary: template === undefined ? rest : [...rest, own] };
}

test('if the template prints no bos token, quantd puts one in front of each sample', async () => {
  const bare = withTemplate('{% for m in messages %}{{ m.content }}{% endfor %}');
  const paragraph = whale.replaceAll('\n', ' ').trim();
  const file = write('two.txt', `${paragraph}\n\n${paragraph}`);
  const { files } = await open([file], { chat: true }, bare);
  expect(files[0]?.tokens).toBe(2 * (1 + (await idsOf(paragraph, true)).length));
});

test('reports a missing template, and the location of a sample that a template rejects', async () => {
  const file = write('chat.txt', `x\n\n${whale}`);
  const none = await faultOf(open([file], { chat: true }, withTemplate(undefined)));
  expect(none).toMatchObject({ code: 'QD-8408' });
  const strict = withTemplate("{{ raise_exception('no users here') }}");
  expect(await faultOf(open([file], { chat: true }, strict))).toMatchObject({
    code: 'QD-8433',
    file: 'given/chat.txt',
    why: 'line 1: no users here',
  });
});

const question = { role: 'user', content: whale.trim() };
const answered = { messages: [question, { role: 'assistant', content: 'So it was.' }] };
const lines = `${JSON.stringify(answered)}\n`.repeat(3);

test('conversations are detected if no format is specified', async () => {
  const [chats, plain] = [write('c.jsonl', lines), write('p.txt', whale)];
  const asked = await open([chats], { chat: true });
  const [recognized, raw] = [await open([chats], { recognize: true }), await open([chats])];
  expect(recognized.calibration.digest).toEqual(asked.calibration.digest);
  expect(recognized.notices).toEqual([
    { level: 'detail', text: expect.stringContaining('c.jsonl contains conversations') },
  ]);
  // As it was measured before, and still is in a release that is made again.
  expect(raw.files[0]).toMatchObject({ chat: false, tokens: 1 + (await idsOf(lines)).length });
  expect([asked.notices, raw.notices]).toEqual([[], []]);

  const both = await open([plain, chats], { recognize: true });
  expect(both.files.map(({ chat }) => chat)).toEqual([false, true]);
  expect(both.calibration.chunks).toEqual([
    ...(await open([plain])).calibration.chunks,
    ...asked.calibration.chunks,
  ]);
});

test.each([
  ['other.json', JSON.stringify({ whale })],
  ['titled.csv', `Tickets,\n,\nquestion,answer\nWhy?,${JSON.stringify(whale)}\n`],
  ['comment.jsonl', `# exported on Monday\n${lines}`],
  ['comment.txt', `// exported on Monday\n${lines}`],
  ['fenced.md', `\`\`\`json\n${lines}\`\`\`\n`],
])('%s is measured as raw markup only on request', async (name, text) => {
  const file = write(name, text);
  expect(await faultOf(open([file], { recognize: true }))).toMatchObject({ code: 'QD-8417' });
  expect((await open([file])).files[0]?.chat).toBe(false);
});

test('an export is measured like the conversations in it', async () => {
  const output = [
    { sender: 'human', text: 'What is a whale?' },
    { sender: 'assistant', text: whale },
  ];
  const messages = output.map(({ text }, at) => ({
    role: ['user', 'assistant'][at],
    content: text,
  }));
  const exported = write('export.json', JSON.stringify([{ uuid: 'a', chat_messages: output }]));
  const { calibration } = await open([write('said.jsonl', JSON.stringify({ messages }))], {
    chat: true,
  });
  expect((await open([exported], { chat: true })).calibration.chunks).toEqual(calibration.chunks);
});

test('without a chat template, the plain message contents are measured', async () => {
  const file = write('c.jsonl', lines);
  const output = `${question.content}\n\nSo it was.`;
  const bare = await open([file], { chat: true }, withTemplate(undefined));
  expect(bare.files[0]?.tokens).toBe(3 * (1 + (await idsOf(output)).length));
  expect(bare.notices).toEqual([expect.stringContaining('no chat template')]);
  const texts = write('t.jsonl', `${JSON.stringify({ text: output })}\n`.repeat(3));
  for (const of of [model, withTemplate(undefined)]) {
    const { calibration } = await open([texts], { recognize: true }, of);
    expect(calibration.digest).toEqual(bare.calibration.digest);
  }
});

test('reads only as much text as is measured', async () => {
  const short = write('short.jsonl', lines.repeat(10));
  // What is wrong behind the last chunk does not matter.
  const long = write('long.jsonl', `${lines.repeat(10)}no JSON`);
  const some = { chat: true, chunks: 5, fromChunk: 2 };
  const { calibration, files } = await open([long], some);
  expect(calibration).toEqual({
    ...(await open([short], some)).calibration,
    datasets: ['long.jsonl'],
  });
  expect(files[0]).toMatchObject({ tokens: 7 * 16, chunks: 5 });
  const first = await open([write('w.txt', whale.repeat(10)), short], { chunks: 5 });
  expect(first.files.map(({ tokens, chunks }) => [tokens, chunks])).toEqual([
    [5 * 16, 5],
    [2 * 16, 0],
  ]);
  const again = { path: at('w.txt'), given: 'w.txt', tokens: 1 + (await idsOf(whale)).length };
  const request = calibrationRequest.parse({ files: [again], ctx: 16, chunks: 5 });
  expect((await openCalibration(request, model, ports)).files[0]?.tokens).toBe(again.tokens);
});

test('a long text without a chunk limit gets a notice with the usual number', async () => {
  const file = write('long.txt', whale.repeat(600));
  expect((await open([file])).notices).toEqual([expect.stringContaining('--chunks 300')]);
  expect((await open([file], { chunks: 2500 })).notices).toEqual([]);
});

test('reading many short conversations yields to the event loop', async () => {
  const file = write('many.jsonl', lines.repeat(100));
  let turns = 0;
  const counter = setInterval(() => turns++, 1);
  await open([file], { chat: true });
  clearInterval(counter);
  expect(turns).toBeGreaterThan(10);
});

test('every prefix of the default text keeps the proportions of its kinds of content', async () => {
  const { kinds, files, notices } = await open([], { default: true, ctx: 512 });
  expect(isUsersText({ file: 'calibration/a', sha256: files[0]?.sha256 ?? '' })).toBe(false);
  expect(kinds.length).toBeGreaterThan(60);
  expect(notices).toEqual([]);
  const shares = { chat: 0.3, tools: 0.1, code: 0.2, prose: 0.2, languages: 0.1, technical: 0.1 };
  for (const [kind, share] of Object.entries(shares)) {
    let count = 0;
    for (const [at, each] of kinds.entries()) {
      if (each === kind) count++;
      expect(Math.abs(count - share * (at + 1))).toBeLessThan(1);
    }
  }
  const more = await open([], { default: true, ctx: 512, chunks: kinds.length + 5 });
  expect(more.kinds).toHaveLength(kinds.length + 5);
  expect(more.notices.join()).toContain(`the first ${kinds.length} chunks`);
});

test('the default text has a name that identifies its origin', async () => {
  const { calibration, files } = await openCalibration(
    calibrationRequest.parse({ default: true }),
    model,
    ports,
  );
  expect(calibration.datasets).toEqual(['quantd-default-2.jsonl']);
  // Another text would be another matrix under the same name.
  expect(files[0]?.sha256).toBe('f13a5439b6d63471d292fb03b04a4da7bf2fc2b12a03332e8940b5c34be4422f');
  expect(calibration.chunkTokens).toBe(512);
});

test.each<[string, (name: string) => void, object]>([
  ['missing', () => undefined, { code: 'QD-8401', exit: 4 }],
  ['directory', (name) => mkdirSync(at(name)), { code: 'QD-8401' }],
  ['pipe', (name) => execFileSync('mkfifo', [at(name)]), { code: 'QD-8401' }],
  ['empty', (name) => write(name, ''), { code: 'QD-8402' }],
  ['latin1', (name) => write(name, Buffer.from('caf\xe9', 'latin1')), { code: 'QD-8404', byte: 3 }],
  ['binary', (name) => write(name, 'a\0'), { code: 'QD-8405', byte: 1 }],
  [
    "it's.zip",
    (name) => write(name, 'PK\x03\x04'),
    {
      code: 'QD-8405',
      hint: expect.stringContaining(`"given/it's.zip" 'conversations*.json'`),
    },
  ],
  ['short', (name) => write(name, 'The whale.'), { code: 'QD-8406', exit: 4 }],
])('an invalid file is refused by name: %s', async (name, make, fault) => {
  make(name);
  expect(await faultOf(open([name]))).toMatchObject({ ...fault, file: `given/${name}` });
});

test('a file of many gigabytes is refused before it is read', async () => {
  write('large', 'x');
  truncateSync(at('large'), 1000 * CALIBRATION_BYTES_MAX);
  const fault = await faultOf(open(['large']));
  expect(fault).toMatchObject({ code: 'QD-8403', file: 'given/large' });
});

test('an unsupported kind of vocabulary is refused by name', async () => {
  const entry = model.vocabulary.find(({ key }) => key === 'tokenizer.ggml.model');
  const rest = model.vocabulary.filter((other) => other !== entry);
  const value = { type: 'string' as const, value: 't5' };
  const other = { ...model, vocabulary: [...rest, { key: 'tokenizer.ggml.model', value }] };
  const fault = await faultOf(open([write('w.txt', whale)], {}, other));
  expect(fault).toMatchObject({ code: 'QD-8411', key: 'tokenizer.ggml.model' });
});

describe('data sets', () => {
  const fixture = (name: string): string =>
    write(name, readFileSync(join(root, 'fixtures/data-sets', name)));
  const recognized = (name: string): Promise<OpenedCalibration> =>
    open([name], { recognize: true });
  const texts: string[] = readFileSync(join(root, 'fixtures/data-sets/texts.jsonl'), 'utf8')
    .trim()
    .split('\n')
    .flatMap((line) => JSON.parse(line).content ?? []);
  const expectTexts = async (name: string): Promise<OpenedCalibration> => {
    const plain = texts.map((text) => JSON.stringify({ text })).join('\n');
    const [opened, wanted] = [await recognized(name), await recognized(write('t.jsonl', plain))];
    expect(opened.calibration.chunks).toEqual(wanted.calibration.chunks);
    return opened;
  };
  const csv = (header: string, delimiter: string, end: string): string =>
    [
      header,
      ...texts.map((text, id) => `${id}${delimiter}"${text.replaceAll('"', '""')}"`),
      '',
    ].join(end);

  test.each([
    'texts.jsonl',
    ...['snappy', 'zstd', 'gzip', 'brotli'].map((codec) => `texts-${codec}.parquet`),
  ])('%s gives the tokens of its content column', async (name) => {
    await expectTexts(fixture(name));
  });

  test('a JSON array gives the tokens of its content column', async () => {
    await expectTexts(write('list.json', JSON.stringify(texts.map((content) => ({ content })))));
  });

  test.each([
    ['set.csv', csv('id,text', ',', '\n')],
    ['excel.CSV', `\ufeff${csv('ID;"Content"', ';', '\r\n')}\r\n`],
    ['sep.csv', `sep=|\r\n${csv('id|body', '|', '\r\n')}`],
    ['pandas.tsv', csv('\tarticle', '\t', '\n')],
  ])('%s gives the tokens of its text column, with a notice', async (name, content) => {
    const { notices } = await expectTexts(write(name, content));
    expect(notices).toEqual([{ level: 'detail', text: expect.stringContaining('texts in CSV') }]);
  });

  test('a renamed CSV file reproduces, but prose that begins like a header stays prose', async () => {
    const content = csv('id,text', ',', '\n');
    const first = await recognized(write('set.csv', content));
    const again = await open([write('renamed.txt', content)], { chat: first.files[0]?.chat });
    expect(again.calibration.digest).toEqual(first.calibration.digest);
    expect((await recognized('renamed.txt')).files).toMatchObject([{ chat: false }]);
  });

  const [full, half] = [
    { prompt: 'Why?', response: whale },
    { prompt: 'How?', response: null },
  ];
  const jsonl = (...rows: object[]): string => rows.map((row) => JSON.stringify(row)).join('\n');
  const table = `prompt,response\nWhy?,"${whale}"\n`;

  test.each([
    ['null-first.jsonl', jsonl(half, full), 'line 1'],
    ['null-later.jsonl', jsonl(full, half), 'line 2'],
    ['empty-row.csv', `${table},\n`, 'row 2'],
    ['spaces.csv', `${table}   \n`, 'row 2'],
  ])('skips and counts the incomplete row of %s', async (name, content, place) => {
    const wanted = await recognized(write('full.jsonl', jsonl(full)));
    const { files, notices } = await recognized(write(name, content));
    expect(files[0]?.tokens).toBe(wanted.files[0]?.tokens);
    expect(notices).toContain(`skipped 1 empty or incomplete row of given/${name} (${place})`);
  });

  test('conversations read the same from Parquet as from JSON lines', async () => {
    const wanted = await recognized(fixture('chats.jsonl'));
    const { calibration } = await recognized(fixture('chats.parquet'));
    expect(calibration.chunks).toEqual(wanted.calibration.chunks);
  });

  test('integers in the tool calls of a Parquet file reach the template as numbers', async () => {
    const template = '{{ messages[0].tool_calls[0].function.arguments | tojson }}';
    const files = [{ path: at(fixture('tool-calls.parquet')), given: 'tool-calls.parquet' }];
    const opened = await openCalibration(calibrationRequest.parse({ files, ctx: 16 }), model, {
      ...ports,
      openTemplate: (_, options) => openChatTemplate(template, options),
    });
    const text = JSON.stringify({ text: '{"count": 4, "terms": [1, -2]}' });
    const wanted = await recognized(write('arguments.jsonl', `${text}\n${text}`));
    expect(opened.calibration.chunks).toEqual(wanted.calibration.chunks);
  });

  test.each([
    ['QD-8417', /no column such as text/, () => write('other.csv', csv('id,remark', ',', '\n'))],
    ['QD-8416', /only id, label/, () => fixture('no-text.parquet')],
    ['QD-8416', /damaged$/, () => write('bad.parquet', `PAR1\x15\x04${'\0'.repeat(64)}PAR1`)],
    ['QD-8416', /limit of 65536/, () => write('wide.csv', `text${','.repeat(70_000)}\n`)],
    ['QD-8416', /codec: LZ4/, () => fixture('texts-lz4.parquet')],
    [
      'QD-8416',
      /^Parquet: /,
      () => write('cut.parquet', readFileSync(at(fixture('chats.parquet'))).subarray(0, 600)),
    ],
    [
      'QD-8416',
      /^CSV: line \d+: quote not closed$/,
      () => write('open.csv', `${csv('id,text', ',', '\n')}9,"secret`),
    ],
  ])('refuses an unreadable data set with %s: %s', async (code, why, make) => {
    expect(await faultOf(recognized(make()))).toMatchObject({
      code,
      why: expect.stringMatching(why),
    });
  });

  test('CSV in Windows-1252 is refused with the command that converts it', async () => {
    const name = write('ansi.csv', Buffer.from(csv('id,text', ',', '\n'), 'latin1'));
    expect(await faultOf(recognized(name))).toMatchObject({
      hint: expect.stringContaining('CP1252'),
    });
  });

  test.each([
    ['org/set', true],
    ['hf://datasets/org/set/train.parquet', true],
    ['texts/missing.txt', false],
  ])('the hint for %s mentions data sets: %s', async (given, isDataSet) => {
    const request = calibrationRequest.parse({ files: [{ path: at('missing'), given }] });
    const fault = JSON.stringify(await faultOf(openCalibration(request, model, ports)));
    expect(fault.includes('hf download --repo-type dataset org/set ')).toBe(isDataSet);
  });
});

describe.each([
  ['wide.txt', (text: string) => text],
  ['wide.jsonl', (text: string) => `${JSON.stringify({ text })}\r\n`],
  ['wide.csv', (text: string) => `id;text\r\n1;${text}\r\n`],
])('%s in UTF-16', (name, format) => {
  const text = format('Grüße 😀 aus Köln. '.repeat(20));
  const wide = Buffer.from(`\ufeff${text}`, 'utf16le');
  const chunksOf = async (content: string | Uint8Array) =>
    (await open([write(name, content)], { recognize: true, ctx: 16 })).calibration.chunks;

  test('gives the tokens of UTF-8, in either byte order', async () => {
    const expected = await chunksOf(text);
    expect(expected).not.toEqual([]);
    expect([await chunksOf(wide), await chunksOf(Buffer.from(wide).swap16())]).toEqual([
      expected,
      expected,
    ]);
  });

  test('is refused if it ends inside a character', async () => {
    await expect(chunksOf(wide.subarray(0, -1))).rejects.toThrow(/QD-840[45]/);
  });
});
