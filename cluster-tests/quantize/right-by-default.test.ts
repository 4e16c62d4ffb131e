/**
 * Goal: without any option, a run makes all that its model needs, or is refused before any work.
 * Method: whole commands on published fixtures, unchanged and damaged.
 */

import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { type Edited, openPublished } from '../published/edited.ts';
import { published } from '../published/families.ts';
import { listGguf } from '../published/listing.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...parts: string[]): string => join(scratch.path, ...parts);
beforeAll(async () => {
  scratch = await makeScratch('right-by-default');
});
afterAll(() => scratch.remove());

const listGgufs = (folder: string): string[] =>
  readdirSync(folder).filter((file) => file.endsWith('.gguf'));

async function runJson(...args: string[]): Promise<RunEvent[]> {
  return parseEvents(await mustRunQuantd([...args, '--json'])) as unknown as RunEvent[];
}

const BROKEN_TEMPLATE = '{% for m in messages %}{{ m.content }';

describe('a defect', () => {
  const withConfig = (changes: object) => (model: Edited) =>
    model.edit('config.json', (values) => ({ ...values, ...changes }));
  const withCard = (head: object) => (model: Edited) =>
    model.text('README.md', `---\n${JSON.stringify(head)}\n---\n`);

  const withoutTemplate = (values: object) => ({ ...values, chat_template: undefined });

  test.each<[string, string, (model: Edited) => unknown]>([
    ['QD-2902', 'bert', (model) => model.files.delete('modules.json')],
    ['QD-2902', 'qwen3', withCard({ pipeline_tag: 'feature-extraction' })],
    ['QD-2903', 'bert-reranker', () => undefined],
    ['QD-2904', 'qwen3', withCard({ name: 'rerank-explainer' })],
    ['QD-2905', 'qwen3', (model) => model.text('chat_template.jinja', BROKEN_TEMPLATE)],
    ['QD-2912', 'qwen3', (model) => model.text('chat_template.jinja', '404: not found')],
    ['QD-2913', 'deepseek4', (model) => model.edit('tokenizer_config.json', withoutTemplate)],
    ['QD-2915', 'bert', (model) => model.text('sentence_bert_config.json', '{"novel": 1}')],
    ['QD-2909', 'qwen3', withConfig({ rope_scaling: { factor: 4 } })],
  ])('%s in %s is refused, unless it is allowed', async (code, name, damage) => {
    const model = await openPublished(name);
    damage(model);
    const folder = at(`${code}-${name}`);
    const args = ['quantize', await model.write(folder), '--type=Q8_0', '--out', `${folder}/out`];
    const refused = await runQuantd(args);
    expect(refused.stderr).toMatch(new RegExp(`error\\[${code}\\].*--allow\\s+${code}`, 's'));
    expect([refused.code, existsSync(`${folder}/out`)]).toEqual([4, false]);
    expect((await mustRunQuantd([...args, '--allow', code])).stdout).toContain(`warning  ${code}`);
  });

  test('is stated on the card of a release, which is reproduced without the option', async () => {
    const source = join(published, 'bert-reranker');
    await runJson('release', source, '--type=Q8_0', '--out', at('.'), '--allow=qd-2903,QD-2905');
    const card = readFileSync(at('bert-reranker-GGUF', 'README.md'), 'utf8');
    expect(card.match(/^- QD-.*/gm)).toEqual([
      "- QD-2903: llama.cpp cannot compute this reranker's scores.",
    ]);
    await runJson('reproduce', at('bert-reranker-GGUF'), '--source', source);
  });

  test('is all that --allow accepts', async () => {
    const { code, stderr } = await runQuantd(['plan', '.', '--type=Q8_0', '--allow=QD-2301']);
    expect([code, stderr]).toEqual([2, expect.stringContaining('QD-2901, QD-2902')]);
  });
});

test('retouch refuses a broken template, and keeps Phi-3 in a new name', async () => {
  await runJson('quantize', join(published, 'phi3'), '--type=Q8_0', '--out', at('phi.gguf'));
  writeFileSync(at('broken.jinja'), BROKEN_TEMPLATE);
  const retouch = ['retouch', at('phi.gguf'), '--in-place'];
  const { stderr } = await runQuantd([...retouch, '--chat-template', at('broken.jinja')]);
  expect(stderr).toContain('QD-2905');
  await runJson(...retouch, '--name=Bot');
  expect((await listGguf(at('phi.gguf'))).keys['general.name']?.value).toBe('Bot (Phi-3)');
});

test('harmless notices are shown only with --verbose', async () => {
  const args = ['plan', join(published, 'embeddinggemma'), '--type=Q8_0'];
  expect((await mustRunQuantd(args)).stdout).not.toContain('<image_soft_token>');
  expect((await mustRunQuantd([...args, '--verbose'])).stdout).toContain('<image_soft_token>');
});

describe('a vision model', () => {
  const source = join(published, 'qwen35');

  test('gets its mmproj file, whose size counts in the memory that it needs', async () => {
    const memoryOf = async (out: string, ...more: string[]) => {
      const args = ['--type=Q8_0', '--best', '--no-score', '--out', at(out), ...more];
      const events = await runJson('quantize', source, ...args);
      return events.find((event) => event.type === 'recommendation')?.memoryBytes ?? Number.NaN;
    };
    const added = (await memoryOf('seeing')) - (await memoryOf('blind', '--mmproj=none'));
    expect(listGgufs(at('blind'))).toEqual(['qwen35-Q8_0.gguf']);
    expect(added).toBe(statSync(at('seeing', 'mmproj-qwen35-F16.gguf')).size);
  });

  test('ends as text only if its encoder cannot be converted', async () => {
    const model = await openPublished('qwen35');
    model.files.delete('preprocessor_config.json');
    const args = [await model.write(at('unprocessed')), '--type=Q8_0', '--out', at('text')];
    const { stdout } = await mustRunQuantd(['quantize', ...args]);
    expect(stdout).toMatch(/preprocessor_config.json.*\ninput +text only/s);
  });
});

describe('a mix that loses to its plain type', { tags: 'long' }, () => {
  // Refining on one repeated word fits that word, and nothing else.
  async function quantizeBadly(out: string): Promise<RunEvent[]> {
    writeFileSync(at('word.txt'), 'aaaa aaaa aaaa\n'.repeat(400));
    const calibration = ['--calibration', at('word.txt'), '--chunks=2', '--ctx=64'];
    const best = ['--best', '--type=Q5_K_S', '--score-chunks=4', '--out', at(out), '--name=m'];
    return await runJson('quantize', join(published, 'qwen3'), ...best, ...calibration);
  }

  test('is joined by the plain file, which is recommended', async () => {
    const events = await quantizeBadly('lost');
    const plain = at('lost', 'm-Q5_K_S.gguf');
    expect(events.find(({ type }) => type === 'recommendation')).toMatchObject({
      path: plain,
      beaten: [at('lost', 'm-Q5_K_S_MIXR.gguf')],
    });
    const imatrix = [
      '--imatrix',
      at('lost', 'm-imatrix.gguf'),
      '--name=m',
      '--out',
      at('own.gguf'),
    ];
    await runJson('quantize', join(published, 'qwen3'), '--type=Q5_K_S', ...imatrix);
    expect(readFileSync(plain).equals(readFileSync(at('own.gguf')))).toBe(true);
  });

  test("leaves another file of the plain type's name alone, and gives the command instead", async () => {
    mkdirSync(at('taken'));
    writeFileSync(at('taken', 'm-Q5_K_S.gguf'), 'mine');
    const events = await quantizeBadly('taken');
    expect(events.find(({ type }) => type === 'recommendation')).toMatchObject({
      plainArgs: expect.arrayContaining(['--type', 'Q5_K_S']),
    });
    expect(readFileSync(at('taken', 'm-Q5_K_S.gguf'), 'utf8')).toBe('mine');
  });
});

test('only a type that needs an imatrix calibrates by itself', { tags: 'long' }, async () => {
  const quantize = ['quantize', join(published, 'qwen3'), '--name=m'];
  await runJson(...quantize, '--type=Q3_K_M', '--out', at('plain'));
  expect(listGgufs(at('plain'))).toEqual(['m-Q3_K_M.gguf']);
  await runJson(...quantize, '--type=IQ2_XS', '--out', at('implied'));
  await runJson(...quantize, '--type=IQ2_XS', '--calibration=default', '--out', at('asked'));
  const read = (folder: string) => readFileSync(at(folder, 'm-IQ2_XS.gguf'));
  expect(read('implied').equals(read('asked'))).toBe(true);
});
