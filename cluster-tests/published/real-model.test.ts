/**
 * Goal: from the name of a published model to its answer, as a user gets there.
 * Method: whole processes fetch SmolLM2-135M-Instruct from its hub; tensors against those that llama.cpp's
 * converter and llama-quantize make of it, the answer by libllama.
 *
 * @module-tag long
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Template } from '@huggingface/jinja';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Oracle, openOracle, whyNoOracle } from '../oracle/llama.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';
import { isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';
import { sampleCases, soakTest } from '../support/soak.ts';
import { differences, type Listing, listGguf } from './listing.ts';

const golden = fileURLToPath(
  new URL('../../fixtures/published/SmolLM2-135M-Instruct', import.meta.url),
);
const TYPES = sampleCases(['Q4_K_M', 'Q3_K_M', 'IQ4_XS', 'Q5_K_M', 'Q8_0'], ['Q4_K_M', 'Q3_K_M']);
/** 270 MB from the hub, and a measurement, on a busy machine. */
const MINUTES = 60_000;

type Quantized = Readonly<Record<string, { readonly tensors: Readonly<Record<string, string>> }>>;
interface Chats {
  readonly conversations: readonly {
    readonly messages: readonly { readonly role: string; readonly content: string }[];
    readonly text: string;
    readonly ids: readonly number[];
  }[];
}
interface Texts {
  readonly prompts: readonly { readonly text: string; readonly ids: readonly number[] }[];
}

const readJson = async <T>(file: string): Promise<T> =>
  JSON.parse(await readFile(join(golden, file), 'utf8')) as T;

describe.skipIf(await isWithoutRealModel('a real model'))('a real model', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let data: string;
  const at = (...names: string[]): string => join(scratch.path, ...names);
  const model = (folder: string, type: string): string =>
    at(folder, `SmolLM2-135M-Instruct-${type}.gguf`);

  // Fetched once: the source stays in the data directory.
  beforeAll(async () => {
    scratch = await makeScratch('real-model');
    data = at('data');
    const types = ['--type', ['BF16', ...TYPES].join(',')];
    const args = ['quantize', REAL_MODEL, ...types, '--out', at('plain'), '--keep-source'];
    await mustRunQuantd(args, { data, timeoutMs: 10 * MINUTES });
  }, 10 * MINUTES);
  afterAll(() => scratch.remove());

  test('converts to the same result as with llama.cpp', async () => {
    const official = await readJson<Listing>('official-BF16.json');
    const ours = await listGguf(model('plain', 'BF16'));
    expect(differences(ours, official)).toEqual([]);
  });

  test.each([
    { matrix: 'without a matrix', prefix: '', folder: 'plain' },
    { matrix: 'with a matrix of llama-imatrix', prefix: 'imatrix-', folder: 'weighted' },
  ])(
    'gives the same tensors as llama-quantize $matrix',
    async ({ prefix, folder }) => {
      if (folder === 'weighted') {
        const matrix = ['--imatrix', join(golden, 'imatrix.gguf'), '--keep-source'];
        const args = ['quantize', REAL_MODEL, '--type', TYPES.join(','), '--out', at(folder)];
        await mustRunQuantd([...args, ...matrix], { data, timeoutMs: 5 * MINUTES });
      }
      const official = await readJson<Quantized>('official-quantized.json');
      for (const type of TYPES) {
        const { tensors } = await listGguf(model(folder, type));
        const ours = Object.fromEntries(
          tensors.map(({ name, type: stored, sha256 }) => [name, `${stored} ${sha256}`]),
        );
        expect(ours, type).toEqual(official[`${prefix}${type}`]?.tensors);
      }
    },
    5 * MINUTES,
  );

  test(
    'is refused as the teacher of its fine-tune, even under the same name',
    async () => {
      const options = { data, timeoutMs: 5 * MINUTES };
      const adapter = 'fixtures/trained-adapter';
      const named = ['--name=SmolLM2-135M-Instruct', '--out', at('merged'), '--keep-source'];
      await mustRunQuantd(['quantize', adapter, '--type=Q8_0', ...named], options);
      const dry = ['--out', at('tuned.gguf'), '--dry-run', '--keep-source'];
      const refused = await runQuantd(
        ['tune', REAL_MODEL, model('merged', 'Q8_0'), ...dry],
        options,
      );
      expect(refused.stderr).toMatch(/QD-5312.*attn_[qv]\.weight differs/s);
      await mustRunQuantd(['tune', adapter, model('merged', 'Q8_0'), ...dry], options);
      await mustRunQuantd(['tune', REAL_MODEL, model('plain', 'Q3_K_M'), ...dry], options);
    },
    5 * MINUTES,
  );

  // imatrix/on-a-cluster.test.ts does this with small models in every run.
  soakTest(
    'gives the same imatrix and file on three machines as on one',
    async () => {
      const args = (out: string): string[] => [
        ...['quantize', REAL_MODEL, '--type', 'Q3_K_M', '--out', at(out), '--yes', '--json'],
        ...['--calibration', 'default', '--chunks', '3', '--ctx', '128'],
      ];
      const coordinator = await startCoordinator(scratch.path, 1);
      const workers = await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b' }]);
      try {
        await startRun(args('three'), coordinator.data).done;
      } finally {
        for (const machine of [...workers, coordinator]) await machine.stop();
      }
      await mustRunQuantd([...args('one'), '--solo'], { data, timeoutMs: 5 * MINUTES });
      expect(digestsOf(at('three'))).toEqual(digestsOf(at('one')));
    },
    10 * MINUTES,
  );

  describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
    let oracle: Oracle;
    beforeAll(() => {
      oracle = openOracle();
    });
    afterAll(() => oracle.close());

    test('tokenizes texts and rendered chats to the published ids', async () => {
      const gguf = model('plain', 'Q4_K_M');
      const { prompts } = await readJson<Texts>('golden.json');
      const texts = prompts.map(({ text }) => text);
      const ids = await oracle.tokenize(gguf, texts);
      expect(ids).toEqual(prompts.map((prompt) => prompt.ids));

      const { conversations } = await readJson<Chats>('chat.json');
      const template = new Template(await templateOf(gguf));
      const rendered = conversations.map(({ messages }) =>
        template.render({ messages, add_generation_prompt: true }),
      );
      expect(rendered).toEqual(conversations.map(({ text }) => text));
      expect(await oracle.tokenize(gguf, rendered)).toEqual(conversations.map((chat) => chat.ids));
    });

    test('says that the capital of France is Paris', async () => {
      const { conversations } = await readJson<Chats>('chat.json');
      const asked = conversations.find(
        ({ messages }) => messages.at(-1)?.content === 'What is the capital of France?',
      );
      const gguf = model('plain', 'Q4_K_M');
      const [answer = []] = await oracle.tokenize(gguf, ['The capital of France is Paris.']);
      const output: number[] = [];
      while (output.length < answer.length) {
        const [logits = new Float32Array()] = await oracle.logits(gguf, [
          [...(asked?.ids ?? []), ...output],
        ]);
        output.push(logits.indexOf(logits.reduce((most, logit) => Math.max(most, logit))));
      }
      expect(output).toEqual(answer);
    });
  });
});

async function templateOf(file: string): Promise<string> {
  const { keys } = await listGguf(file);
  const template = keys['tokenizer.chat_template']?.value;
  if (typeof template !== 'string') throw new Error(`${file} has no chat template`);
  return template;
}
