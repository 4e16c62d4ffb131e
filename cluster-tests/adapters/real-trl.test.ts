/**
 * Goal: adapters that TRL has trained give their answer and stop, in the real Ollama and llama-server.
 * Method: the trainer's output folder is restored from fixtures/trl/, and quantd's hint is followed.
 *
 * @module-tag long
 */

import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { isWithoutOllama, startOllama } from '../import/ollama-server.ts';
import { root } from '../support/built.ts';
import {
  readSafetensors,
  rewriteSafetensors,
  type StoredTensor,
} from '../support/checkpoints/rewrite-safetensors.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { HUB, isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { readJsonFile, writeFiles } from './fixtures.ts';
import { askLlamaServer, isWithoutLlamaServer } from './llama-server.ts';

const OLLAMA = '0.24.0';
const SETUP_MS = 300_000;
const messages = [{ role: 'user', content: 'What is the capital of Velmoria?' }];
const message = { content: 'The capital of Velmoria is Quillhaven.' };
const CHAT = { messages, temperature: 0, max_tokens: 32 };
const STOPPED = { choices: [{ message, finish_reason: 'stop' }] };
const isWithoutModel = await isWithoutRealModel("TRL's adapters");
const isWithoutServer = isWithoutModel || isWithoutLlamaServer();

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);

/** The adapters find it there, in a parent of their folders. */
async function downloadBase(): Promise<void> {
  mkdirSync(at(REAL_MODEL), { recursive: true });
  for (const file of [
    'config.json',
    'tokenizer.json',
    'tokenizer_config.json',
    'model.safetensors',
  ]) {
    const response = await fetch(`${HUB}/${REAL_MODEL}/resolve/main/${file}`);
    expect(response.status).toBe(200);
    writeFileSync(at(REAL_MODEL, file), Buffer.from(await response.arrayBuffer()));
  }
}

function restoreOutputFolder(name: string): void {
  const folder = at(name, 'checkpoint-40');
  cpSync(join(root, 'fixtures/trl', name), folder, { recursive: true });
  const { model } = readJsonFile(at(REAL_MODEL), 'tokenizer.json');
  writeFiles(folder, { 'tokenizer.json': { ...readJsonFile(folder, 'tokenizer.json'), model } });
  const { tensors } = readSafetensors(readFileSync(at(REAL_MODEL, 'model.safetensors')));
  const embedding = tensors.find((each) => each.name === 'model.embed_tokens.weight');
  const restore = (tensor: StoredTensor): StoredTensor => {
    if (embedding === undefined || tensor.dtype !== 'BF16') return tensor;
    const shape = tensor.shape.with(0, Number(embedding.shape[0]) + Number(tensor.shape[0]));
    return { ...tensor, shape, bytes: Buffer.concat([embedding.bytes, tensor.bytes]) };
  };
  const weights = join(folder, 'adapter_model.safetensors');
  writeFileSync(
    weights,
    rewriteSafetensors(readFileSync(weights), (all) => all.map(restore)),
  );
}

describe.skipIf(isWithoutModel)("TRL's adapters", () => {
  beforeAll(async () => {
    scratch = await makeScratch('trl');
    await downloadBase();
    for (const name of ['plain', 'tokens']) {
      restoreOutputFolder(name);
      const options = ['--type', 'Q8_0', '--out', at(`${name}.gguf`)];
      const { stderr } = await runQuantd(['quantize', at(name), ...options]);
      const [, latest = ''] = /with this source: (.*)/.exec(stderr) ?? [];
      await mustRunQuantd(['quantize', latest, ...options]);
    }
    return scratch.remove;
  }, SETUP_MS);

  describe.each([
    ['plain', 39],
    ['tokens', 12],
  ])('%s answers and stops', (model, promptTokens) => {
    test.skipIf(isWithoutServer)('in llama-server', async () => {
      expect(await askLlamaServer(at(`${model}.gguf`), CHAT)).toMatchObject({
        ...STOPPED,
        usage: { prompt_tokens: promptTokens },
      });
    });

    test.skipIf(isWithoutModel || isWithoutOllama(OLLAMA))(
      'in Ollama',
      async ({ onTestFinished }) => {
        const ollama = await startOllama(OLLAMA, at('ollama'));
        onTestFinished(ollama.stop);
        const environment = { OLLAMA_HOST: ollama.host };
        await mustRunQuantd(['import', at(`${model}.gguf`), '--ollama', model], { environment });
        const options = { temperature: 0, num_predict: 32, num_thread: 1 };
        expect(await ollama.ask('chat', { model, messages, options, stream: false })).toMatchObject(
          { message, done_reason: 'stop', prompt_eval_count: promptTokens },
        );
      },
    );
  });

  test.skipIf(isWithoutServer)(
    'the plain adapter gives its answer when loaded with llama-server --lora',
    async () => {
      await mustRunQuantd(['convert', at(REAL_MODEL), '--type', 'BF16', '--out', at('base.gguf')]);
      await mustRunQuantd([
        'convert',
        at('plain/checkpoint-40'),
        '--adapter-only',
        '--out',
        at('lora.gguf'),
      ]);
      expect(
        await askLlamaServer(at('base.gguf'), CHAT, ['--lora', at('lora.gguf')]),
      ).toMatchObject(STOPPED);
    },
  );
});
