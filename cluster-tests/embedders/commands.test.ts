/** Goal: the commands lead the user of an embedder or reranker to a file that is ready to use. */

import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { PEFT, writeAdapter } from '../adapters/seeded.ts';
import { published } from '../published/families.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { MEAN_POOLING, openVariant } from './variants.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (name: string): string => join(scratch.path, name);
beforeAll(async () => {
  scratch = await makeScratch('embedder-commands');
});
afterAll(() => scratch.remove());

test.each([
  ['nomic-bert', '-c 2048 -b 2048 -ub 2048 --embeddings', true],
  ['xlm-roberta-reranker', '-c 128 --reranking', false],
])('a run of %s ends with its server command', async (name, options, suitsOllama) => {
  const { stdout } = await mustRunQuantd([
    'quantize',
    join(published, name),
    '--type',
    'Q4_K_M,Q8_0',
    '--out',
    at(name),
  ]);
  expect(stdout).toContain(`llama-server -m ${at(name)}/${name}-Q8_0.gguf ${options}\n`);
  expect(stdout.includes('--ollama')).toBe(suitsOllama);
});

test.each([
  'quantize --type Q4_K_M --best',
  'quantize --type Q4_K_M --calibration default',
  'release --best',
  'imatrix --calibration default',
])('%s recommends Q8_0 and writes nothing', async (command) => {
  const run = await runQuantd([
    ...command.split(' '),
    join(published, 'bert'),
    '--out',
    at('refused'),
  ]);
  expect(run).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('Q8_0 is the right choice'),
  });
  expect(existsSync(at('refused'))).toBe(false);
});

test('choose recommends Q8_0', { tags: 'long' }, async () => {
  const { stdout } = await mustRunQuantd(['choose', join(published, 'bert'), '--fits', '8GB']);
  expect(stdout).toMatch(/Q8_0 is the right choice.*take +Q8_0/s);
});

test('a release of an adapter has its prompts and the Dense modules of its base, and reproduces', {
  tags: 'long',
}, async () => {
  const name = 'test-org/vectors';
  const hub = await startHub(
    await directoryRepository(join(published, 'embeddinggemma'), { name }),
  );
  onTestFinished(() => hub.close());
  const adapter = writeAdapter(
    at('tuned'),
    { ...PEFT, base_model_name_or_path: name },
    {
      'layers.0.mlp.up_proj.lora_A.weight': [2, 32],
      'layers.0.mlp.up_proj.lora_B.weight': [64, 2],
    },
  );
  writeFileSync(
    join(adapter, 'config_sentence_transformers.json'),
    '{"prompts":{"query":"find: ","document":""}}',
  );
  const quantd = (...args: string[]) => mustRunQuantd([...args, '--hub-url', hub.url]);
  await quantd('release', adapter, '--type', 'Q8_0', '--out', scratch.path);
  expect(readFileSync(at('tuned-GGUF/README.md'), 'utf8')).toContain(
    '```text\n"query": "find: "\n```',
  );
  const lock = at('tuned-GGUF/quantd.lock.json');
  expect(readFileSync(lock, 'utf8')).toContain('3_Dense/model.safetensors');
  await quantd('verify', at('tuned-GGUF'), '--source', adapter);
  await quantd('reproduce', lock, '--source', adapter, '--out', at('again'));
});

test("a chat model's adapter brings its attention mask and settings to the run and the card", {
  tags: 'long',
}, async () => {
  const base = await (await openVariant('qwen3', MEAN_POOLING)).write(scratch.path);
  const adapter = writeAdapter(
    at('decoder'),
    { ...PEFT, base_model_name_or_path: base },
    {
      'layers.0.mlp.up_proj.lora_A.weight': [2, 256],
      'layers.0.mlp.up_proj.lora_B.weight': [160, 2],
    },
  );
  writeFileSync(join(adapter, 'config.json'), '{"is_causal":false}');
  writeFileSync(
    join(adapter, 'config_sentence_transformers.json'),
    '{"prompts":{"query":"find: "},"truncate_dim":16,"<img>":1}',
  );
  await mustRunQuantd([
    'release',
    adapter,
    '--type=Q8_0',
    '--allow=QD-2915',
    '--out',
    scratch.path,
  ]);
  const card = readFileSync(at('decoder-GGUF/README.md'), 'utf8');
  for (const text of ['-ub 1024', '"find: "', 'first 16 dimensions', '\\<img\\>'])
    expect(card).toContain(text);
  expect(readFileSync(at('decoder-GGUF/quantd.lock.json'), 'utf8')).toContain(
    'config_sentence_transformers.json',
  );

  const gguf = at('decoder.gguf');
  const { stdout } = await mustRunQuantd([
    'quantize',
    adapter,
    '--type=F16',
    '--allow=QD-2915',
    '--out',
    gguf,
  ]);
  expect(stdout).toContain(`llama-server -m ${gguf} -c 1024 -b 1024 -ub 1024`);
  for (const source of [adapter, gguf]) {
    const run = await runQuantd(['imatrix', source, '--calibration', 'default', '--out', at('no')]);
    expect(run.stderr).toContain('cannot calibrate a model with bidirectional attention');
  }
});
