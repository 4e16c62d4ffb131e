/**
 * Goal: texts and conversations are measured with the ids that llama.cpp gives them, for a vocabulary of
 * the real size. Method: what the hub has of SmolLM2-135M-Instruct without its weights, against recorded ids.
 *
 * @module-tag long
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openHub } from '../../daemon/adapters/hub/open-hub.ts';
import { openChatTemplate } from '../../daemon/adapters/text/chat-template.ts';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { type Vocabulary, vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import { describeModel } from '../../daemon/core/models/families.ts';
import type { TextTokenizer } from '../../daemon/ports/index.ts';
import { openCheckpoint } from '../../daemon/roles/inputs/open-checkpoint.ts';
import { hashPieces } from '../support/hub/hash-pieces.ts';
import { makeScratch } from '../support/quantd.ts';
import { HUB, isWithoutRealModel, REAL_MODEL } from '../support/real-model.ts';

const golden = fileURLToPath(
  new URL('../../fixtures/published/SmolLM2-135M-Instruct', import.meta.url),
);

interface Recorded {
  readonly text: string;
  readonly ids: readonly number[];
}
interface Conversation extends Recorded {
  readonly messages: readonly { readonly role: string; readonly content: string }[];
}

async function readJson<T>(file: string): Promise<T> {
  return JSON.parse(await readFile(join(golden, file), 'utf8')) as T;
}

describe.skipIf(await isWithoutRealModel('a real vocabulary'))('a real vocabulary', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let vocabulary: Vocabulary;
  let tokenizer: TextTokenizer;
  beforeAll(async () => {
    scratch = await makeScratch('real-vocabulary');
    const source = await openHub(`hf:${REAL_MODEL}`, {
      directory: scratch.path,
      access: { url: HUB },
      hashPieces,
      keep: false,
      hashFile: () => Promise.reject(new Error('no weights are read here')),
    });
    try {
      vocabulary = vocabularyOf(describeModel((await openCheckpoint(source)).checkpoint, 'x'));
    } finally {
      await source.close();
    }
    tokenizer = openTextTokenizer(vocabulary, { parseSpecial: true });
  });
  afterAll(() => scratch.remove());

  test('tokenizes texts to the expected ids', async () => {
    const { prompts } = await readJson<{ readonly prompts: readonly Recorded[] }>('golden.json');
    expect(vocabulary.bos).toBeUndefined();
    expect(prompts.length).toBeGreaterThan(2);
    for (const { text, ids } of prompts) {
      expect([...(await tokenizer.encode(text))], text).toEqual(ids);
    }
  });

  test('tokenizes rendered conversations to the expected ids', async () => {
    const { conversations } = await readJson<{ readonly conversations: readonly Conversation[] }>(
      'chat.json',
    );
    const { chatTemplate = '', namedTexts } = vocabulary;
    const template = openChatTemplate(chatTemplate, { namedTexts });
    // The recorded ones ask for an answer, which a calibration does not.
    const prompt = '<|im_start|>assistant\n';
    const asked = await tokenizer.encode(prompt);
    expect(conversations.length).toBeGreaterThan(2);
    for (const { messages, text, ids } of conversations) {
      const rendered = template.render(messages);
      expect(rendered + prompt).toBe(text);
      expect([...(await tokenizer.encode(rendered)), ...asked]).toEqual(ids);
    }
  });
});
