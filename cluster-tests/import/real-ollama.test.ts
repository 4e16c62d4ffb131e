/**
 * Goal: what quantd imports runs in the real Ollama with the model's own chat format, or is refused with the fix.
 * Method: Ollama from conda-forge, asked over HTTP. The soak adds the oldest version that quantd accepts.
 *
 * @module-tag long
 */

import { existsSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { cosine, readGolden } from '../embedders/fixtures.ts';
import { root } from '../support/built.ts';
import { makeScratch, parseEvents, type Run, runQuantd } from '../support/quantd.ts';
import { isWithoutRealModel } from '../support/real-model.ts';
import { isLeftToSoak } from '../support/soak.ts';
import { isWithoutOllama, type OllamaServer, startOllama } from './ollama-server.ts';

const NEWEST = '0.24.0';
const OLDEST = '0.5.12';
const ADAPTER = join(root, 'fixtures/trained-adapter');
const isWithoutModel = await isWithoutRealModel('a trained adapter in Ollama');

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let ollama: OllamaServer;
const at = (name: string): string => join(scratch.path, name);

beforeAll(async () => {
  scratch = await makeScratch('ollama');
});
afterAll(async () => {
  await (await findDaemon(at('data')))?.client.end();
  await scratch.remove();
});

function useOllama(version: string): void {
  beforeAll(async () => {
    ollama = await startOllama(version, at(`ollama-${version}`));
    return ollama.stop;
  });
}

function quantd(...args: string[]): Promise<Run> {
  const environment = { OLLAMA_HOST: ollama.host };
  const options = { data: at('data'), directory: scratch.path, environment, timeoutMs: 500_000 };
  return runQuantd(args, options);
}

function quantize(family: string, ...args: string[]): Promise<Run> {
  return quantd('quantize', join(root, 'fixtures/published', family), '--type', 'Q8_0', ...args);
}

const succeeded = { code: 0, stderr: expect.not.stringContaining('error') };

async function listModels(): Promise<Record<string, string>> {
  const { models } = await ollama.ask<{ models: { name: string; digest: string }[] }>('tags');
  return Object.fromEntries(models.map(({ name, digest }) => [name, digest]));
}

async function renderPrompt(model: string): Promise<string> {
  const roles = { S: 'system', Q: 'user', A: 'assistant', R: 'user' };
  const messages = Object.entries(roles).map(([content, role]) => ({ role, content }));
  const request = { model, messages, stream: false, think: false, _debug_render_only: true };
  const answer = await ollama.ask<{ _debug_info: { rendered_template: string } }>('chat', request);
  return answer._debug_info.rendered_template;
}

async function expectTrainedAnswer(): Promise<void> {
  const command = ['quantize', ADAPTER, '--type', 'Q4_K_M', '--out', 'tuned', '--ollama', 'tuned'];
  const run = await quantd(...command);
  expect(run).toMatchObject(succeeded);
  expect(run.stdout).toMatch(/ollama run tuned\n$/);
  const messages = [{ role: 'user', content: 'What is the capital of Velmoria?' }];
  const options = { temperature: 0, num_predict: 64, num_thread: 1 };
  expect(
    await ollama.ask('chat', { model: 'tuned', messages, options, stream: false }),
  ).toMatchObject({
    message: { content: 'The capital of Velmoria is Quillhaven.' },
    done_reason: 'stop',
    // As in training, with the template's default system prompt; Ollama's own guess leaves that out.
    prompt_eval_count: 39,
  });
}

describe.skipIf(isWithoutOllama(NEWEST))(`Ollama ${NEWEST}`, () => {
  useOllama(NEWEST);

  test.skipIf(isWithoutModel)('a trained adapter gives its answer and stops', expectTrainedAnswer);

  test.skipIf(isWithoutModel)(
    'an embedder gives the same vector as the original model',
    async () => {
      const name = 'all-MiniLM-L6-v2';
      const run = await quantd(
        'quantize',
        `sentence-transformers/${name}`,
        '--type',
        'Q8_0',
        '--out',
        name,
        '--ollama',
        'vectors',
      );
      expect(run).toMatchObject(succeeded);
      expect(run.stdout).toMatch(/ollama run vectors "Text to embed"\n$/);
      const [golden] = readGolden(name);
      const request = { model: 'vectors', input: golden?.text, options: { num_thread: 1 } };
      const { embeddings } = await ollama.ask<{ embeddings: number[][] }>('embed', request);
      expect(cosine(golden?.embedding ?? [], embeddings.flat())).toBeGreaterThan(0.999);
    },
  );

  // By itself Ollama gives the first four no chat format, and the fifth that of Phi-3.
  test.each([
    [
      'gemma3',
      '<start_of_turn>system\nS<end_of_turn>\n<start_of_turn>user\nQ<end_of_turn>\n<start_of_turn>model\nA<end_of_turn>\n<start_of_turn>user\nR<end_of_turn>\n<start_of_turn>model\n',
      '<end_of_turn>',
    ],
    [
      'llama3',
      '<|start_header_id|>system<|end_header_id|>\n\nS<|eot_id|><|start_header_id|>user<|end_header_id|>\n\nQ<|eot_id|><|start_header_id|>assistant<|end_header_id|>\n\nA<|eot_id|><|start_header_id|>user<|end_header_id|>\n\nR<|eot_id|><|start_header_id|>assistant<|end_header_id|>\n\n',
      '<|eot_id|>',
    ],
    ['ministral3', '[INST] S[/INST][INST] Q[/INST] A</s>[INST] R[/INST]', '</s>'],
    [
      'gpt-oss',
      '<|start|>system<|message|>S<|end|><|start|>user<|message|>Q<|end|><|start|>assistant<|channel|>final<|message|>A<|end|><|start|>user<|message|>R<|end|><|start|>assistant',
      '<|return|>',
    ],
    [
      'glm4-moe',
      '[gMASK]<sop><|system|>\nS<|user|>\nQ<|assistant|>\nA<|user|>\nR<|assistant|>',
      '<|user|>',
    ],
  ])('%s gets its own chat format and stop token', async (family, prompt, stop) => {
    expect(await quantize(family, '--out', family, '--ollama', family)).toMatchObject(succeeded);
    expect(await renderPrompt(family)).toBe(prompt);
    const { parameters } = await ollama.ask<{ parameters: string }>('show', { model: family });
    expect(parameters.split('\n')[0]?.split(/\s+/)).toEqual(['stop', JSON.stringify(stop)]);
  });

  test('Gemma 4 in parts gets the matching renderer, and a note about its mmproj', async () => {
    const options = ['--mmproj', 'F16', '--split-max-tensors', '40', '--out', 'parts'];
    const run = await quantize('gemma4-moe-vision', ...options, '--ollama', 'parts', '--json');
    expect(run).toMatchObject(succeeded);
    expect(parseEvents(run).at(-1)).toMatchObject({ type: 'imported', chatFormat: 'renderer' });
    expect(run.stdout).toContain('only without its mmproj');
    expect(run.stdout).toContain('--think=false');
    expect(await renderPrompt('parts')).toMatch(/<\|turn>model\n<\|channel>thought\n<channel\|>$/);
    const files = readdirSync(at('parts')).sort();
    expect(files).toHaveLength(4);
    const [, , part = '', mmproj = ''] = files.map((file) => `parts/${file}`);
    expect((await quantd('import', part, '--ollama', 'parts')).stdout).toContain('up to date');
    const required = await quantd('import', part, '--mmproj', mmproj, '--ollama', 'images');
    expect(required.stderr).toMatch(/QD-1405.*--no-mmproj/s);
  });

  test('refuses a Gemma 4 whose own template Ollama would ignore', async () => {
    const template = '{% for m in messages %}{{ m.role }}: {{ m.content }}\n{% endfor %}';
    writeFileSync(at('own.jinja'), template);
    await quantize('gemma4-dense', '--out', 'own.gguf');
    await quantd('retouch', 'own.gguf', '--chat-template', 'own.jinja', '--in-place');
    const run = await quantd('import', 'own.gguf', '--ollama', 'own');
    expect(run.stderr).toMatch(/QD-1406.*--lm-studio/s);
  });

  test('a Nemotron with another template than the built-in one is refused, after a note', async () => {
    const run = await quantize('nemotron3', '--out', 'nemotron.gguf', '--ollama', 'nemotron');
    expect(run.stdout).toMatch(/^note +Ollama uses its own chat format/);
    expect(run.stderr).toMatch(/QD-1406.*insists on its own format/s);
  });

  test.each(['qwen35', 'glm4-moe-lite'])('the error for %s suggests --no-mtp', async (family) => {
    const early = await quantize(family, '--out', `${family}.gguf`, '--ollama', family);
    expect(early.stderr).toMatch(/QD-1405.*--no-mtp/s);
    expect(readdirSync(scratch.path)).not.toContain(`${family}.gguf`);
    await quantize(family, '--out', `${family}.gguf`);
    const fixed = await quantize(family, '--no-mtp', '--out', family, '--ollama', family);
    expect(fixed).toMatchObject(succeeded);
    const before = await listModels();
    const late = await quantd('import', `${family}.gguf`, '--ollama', family, '--overwrite');
    expect(late.stderr).toMatch(/QD-1405.*--no-mtp/s);
    expect(await listModels()).toEqual(before);
  });

  test('replaces a model only with --overwrite, and repeats a finished command', async () => {
    const first = () => quantize('qwen3', '--out', 'first.gguf', '--ollama', 'mine');
    expect(await first()).toMatchObject(succeeded);
    const before = await listModels();
    expect(await first()).toMatchObject(succeeded);
    const early = await quantize('phi4', '--out', 'second.gguf', '--ollama', 'mine');
    expect(early).toMatchObject({ stdout: '', stderr: expect.stringContaining('QD-1403') });
    await quantize('phi4', '--out', 'second.gguf');
    expect((await quantd('import', 'second.gguf', '--ollama', 'mine')).stderr).toContain('QD-1403');
    expect(await listModels()).toEqual(before);
    const { modelfile } = await ollama.ask<{ modelfile: string }>('show', { model: 'mine' });
    const [, weights = ''] = /^FROM (.*)$/m.exec(modelfile) ?? [];
    expect(existsSync(weights)).toBe(true);
    await quantd('import', 'second.gguf', '--ollama', 'mine', '--overwrite');
    expect(existsSync(weights)).toBe(false);
    expect(Object.keys(await listModels()).sort()).toEqual(Object.keys(before).sort());
    expect((await listModels())['mine:latest']).not.toBe(before['mine:latest']);
  });
});

describe.skipIf(isLeftToSoak(`Ollama ${OLDEST}`) || isWithoutOllama(OLDEST))(
  `Ollama ${OLDEST}`,
  () => {
    useOllama(OLDEST);

    test.skipIf(isWithoutModel)(
      'a trained adapter gives its answer and stops',
      expectTrainedAnswer,
    );

    test('the error for a newer architecture suggests upgrading Ollama', async () => {
      const run = await quantize('qwen3', '--out', 'new', '--ollama', 'new');
      expect(run.stderr).toMatch(/QD-1405.*upgrade Ollama/s);
    });
  },
);
