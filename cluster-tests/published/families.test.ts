/** @module-tag long */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { openTextTokenizer } from '../../daemon/adapters/text/text-tokenizer.ts';
import { vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { describeModel } from '../../daemon/core/models/families.ts';
import { readCheckpoint } from '../damage/checkpoint-directory.ts';
import { compareGguf } from '../oracle/compare-gguf.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import {
  imatrixArgs,
  type Measuring,
  matrixDigest,
  startCoordinator,
  startWorkers,
} from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleCases, sampleEvery, soakTest } from '../support/soak.ts';
import { addBiases } from './add-biases.ts';
import { eightBitNames, models, promptsOf, published, recent } from './families.ts';
import { writeEightBits } from './fp8.ts';

// Conversion, logits and the forward pass: conversion.test.ts, forward/native-whole.test.ts.
const names = models.map(({ name }) => name);
/** What users ask for, with its `general.file_type`. */
const types = {
  ...{ Q2_K: 10, Q3_K_M: 12, Q4_0: 2, Q4_K_M: 15, Q5_K_M: 17, Q6_K: 18, Q8_0: 7 },
  ...{ IQ4_XS: 30, IQ3_S: 26 },
} as const;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('families');
});
afterAll(async () => {
  await scratch.remove();
});

const converted = new Map<string, Promise<string>>();
/** The lossless conversion, which conversion.test.ts compares with llama.cpp's. */
function ggufOf(name: string): Promise<string> {
  const made = async (): Promise<string> => {
    const gguf = join(scratch.path, `${name}.gguf`);
    const source = join(published, name);
    await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', gguf, '--name', name]);
    return gguf;
  };
  const known = converted.get(name) ?? made();
  converted.set(name, known);
  return known;
}

// Goal: a calibration text is measured with the tokens that the model was trained on. Method: the
// ids that the checkpoint's own tokenizer gives.
test.each(models)('$name tokenizes text to the golden ids', async (model) => {
  const described = describeModel(await readCheckpoint(join(published, model.name)), model.name);
  // The golden ids come from a llama.cpp before v1.1.0, which ignores `prepend_scheme`.
  const keys = described.vocabulary.filter(({ key }) => !key.endsWith('.prepend_scheme'));
  const vocabulary = vocabularyOf({ ...described, vocabulary: keys });
  const tokenizer = openTextTokenizer(vocabulary, { parseSpecial: true });
  for (const prompt of await promptsOf(model)) {
    const { text, ids, textIds = ids } = prompt;
    const isFramed = prompt.add_special_tokens && vocabulary.bos !== undefined;
    const bos = isFramed ? [vocabulary.bos] : [];
    expect([...bos, ...(await tokenizer.encode(text))], text).toEqual(textIds);
  }
});

// Goal: a chat of Phi-3 is measured with the tokens that llama.cpp will see, which depend on the model's name.
// Method: its ids for white space behind each kind of special token, and across the end of a section.
test.skipIf(whyNoOracle() !== undefined).each(['Phi-3-mini', 'phi3', 'Phi 3 Mini'])(
  'whitespace after special tokens is tokenized as in llama.cpp for a model named %s',
  async (name) => {
    const [source, gguf] = [join(published, 'phi3'), join(scratch.path, `named-${name}.gguf`)];
    await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', gguf, '--name', name]);
    // quantd marks every name, but other programs' files may lack the mark.
    if (name === 'Phi 3 Mini')
      await mustRunQuantd(['retouch', gguf, '--in-place', '--remove', 'general.name']);
    const vocabulary = vocabularyOf(describeModel(await readCheckpoint(source), name));
    const tokenizer = openTextTokenizer(vocabulary, { parseSpecial: true });
    const texts = ['<unk>', '<s>', '</s>', '<|endoftext|>', '<|end|>'].flatMap((token) =>
      ['', ' \n\t\r\v\f', '\u00a0', '\t'.repeat(5000)].map((gap) => `a ${token}${gap}b${token} `),
    );
    const ours = await Promise.all(texts.map(async (text) => [...(await tokenizer.encode(text))]));
    const oracle = openOracle();
    const theirs = await oracle.tokenize(gguf, texts, { addBos: false }).finally(oracle.close);
    expect(ours).toEqual(theirs);
  },
);

// Goal: a quantized model is llama.cpp's, to the last byte. Method: llama_model_quantize makes the same
// types of the lossless conversion.
describe.skipIf(whyNoOracle() !== undefined)('output is identical to llama_model_quantize', () => {
  const oracle = openOracle();
  afterAll(() => oracle.close());

  const all = [...names, ...eightBitNames];
  test.each(all)('%s', async (name) => {
    const chosen = sampleEvery(Object.entries(types), 5, all.indexOf(name));
    const outputs = join(scratch.path, name);
    const ask = [
      '--type',
      chosen.map(([type]) => type).join(','),
      '--out',
      outputs,
      '--name',
      name,
    ];
    await mustRunQuantd(['quantize', join(published, name), ...ask]);
    for (const [type, ftype] of chosen) {
      const output = join(scratch.path, `${name}-theirs.gguf`);
      // It refuses experts in MXFP4, unless it is told to leave them.
      const tensorTypes = ['gpt-oss', 'deepseek4'].includes(name)
        ? [{ pattern: '_exps', type: blockTypes.MXFP4.id }]
        : undefined;
      await oracle.quantize({ input: await ggufOf(name), output, ftype, tensorTypes });
      const ours = await readGguf(join(outputs, `${name}-${type}.gguf`));
      expect(compareGguf({ ours, theirs: await readGguf(output) }), type).toEqual([]);
    }
  });
});

/** SHA-256 of the matrix that one machine measures. */
async function measuredAlone(measuring: Measuring): Promise<string> {
  await mustRunQuantd([...imatrixArgs(scratch.path, 'alone', measuring), '--overwrite']);
  return matrixDigest(scratch.path, 'alone');
}

// Goal: who has only the GGUF measures the same. Method: both matrices, byte for byte.
describe('a GGUF gives the same imatrix as its checkpoint', () => {
  const isAlike = async (name: string): Promise<void> => {
    const choice = { chunks: 2, ctx: 160, more: ['--ppl', '--process-output'] };
    const ofCheckpoint = await measuredAlone({ ...choice, source: join(published, name) });
    expect(await measuredAlone({ ...choice, source: await ggufOf(name) })).toBe(ofCheckpoint);
  };
  const gemmas = ['gemma4-moe-vision', 'gemma4-e-vision-audio'];
  const others = [...names, ...eightBitNames, ...gemmas].filter((name) => name !== 'llama3');
  test('llama3, with and without biases', async () => {
    await isAlike('llama3');
    const source = join(scratch.path, 'llama3-biases');
    await addBiases(join(published, 'llama3'), source, ['q_proj', 'k_proj', 'v_proj', 'o_proj']);
    const gguf = join(scratch.path, 'biases.gguf');
    await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', gguf]);
    const choice = { chunks: 2, ctx: 32 };
    expect(await measuredAlone({ ...choice, source: gguf })).toBe(
      await measuredAlone({ ...choice, source }),
    );
  });
  test('qwen3, whose GGUF is then quantized with that imatrix', async () => {
    const choice = ['--calibration', 'default', '--chunks', '2', '--ctx', '32', '--type', 'IQ3_S'];
    const outputs = ['checkpoint', 'gguf'].map((name) => join(scratch.path, `weighed-${name}`));
    const sources = [join(published, 'qwen3'), await ggufOf('qwen3')];
    for (const [index, source] of sources.entries()) {
      await mustRunQuantd([
        'quantize',
        source,
        ...choice,
        '--out',
        outputs[index] ?? '',
        '--name',
        'qwen3',
      ]);
    }
    const [ours, theirs] = await Promise.all(
      outputs.map((out) => readGguf(join(out, 'qwen3-IQ3_S.gguf'))),
    );
    if (ours === undefined || theirs === undefined) throw new Error('two files');
    expect(compareGguf({ ours, theirs })).toEqual([]);
  });
  // Those whose tensors change most on the way. released/model-digests.test.ts reads back every family's config.
  const usual = ['phi3', 'gemma3', 'qwen35-moe', 'gpt-oss', 'deepseek3', 'qwen3-fp8', ...gemmas];
  test.each(sampleCases(others, usual))('%s', isAlike);
});

// Goal: experts in FP8 are those of a BF16 copy. Method: the same file and the same matrix of either.
test('FP8 experts give the same result as a BF16 copy', async () => {
  const eight = join(scratch.path, 'experts-eight');
  const wide = join(scratch.path, 'experts-wide');
  await writeEightBits(join(published, 'qwen3-moe'), { eight, wide });
  const made = await Promise.all(
    [eight, wide].map(async (source) => {
      const out = `${source}.gguf`;
      await mustRunQuantd(['convert', source, '--type', 'BF16', '--out', out, '--name', 'x']);
      return await readGguf(out);
    }),
  );
  const [ours, theirs] = made;
  if (ours === undefined || theirs === undefined) throw new Error('two files');
  expect(compareGguf({ ours, theirs })).toEqual([]);
  const choice = { chunks: 2, ctx: 32 };
  expect(await measuredAlone({ ...choice, source: eight })).toBe(
    await measuredAlone({ ...choice, source: wide }),
  );
});

// Goal: several machines measure and quantize what one does. Method: the same matrix and file, byte for byte.
soakTest('a cluster matches one machine across model families', async () => {
  // forward/mixtures.test.ts runs these on a cluster.
  const elsewhere = ['glm-dsa', 'deepseek4', 'qwen4-exp'];
  const all = [...names, ...eightBitNames].filter((name) => !elsewhere.includes(name));
  const usual = ['qwen35-moe', 'gpt-oss', 'qwen3-fp8', 'nemotron3'];
  const coordinator = await startCoordinator(scratch.path);
  await startWorkers(scratch.path, coordinator, [{ name: 'a' }, { name: 'b' }]);
  try {
    for (const source of [
      ...sampleCases(all, usual).map((name) => join(published, name)),
      await ggufOf('llama3'),
    ]) {
      const measuring = { source, chunks: 17, ctx: 16 };
      const args = imatrixArgs(scratch.path, 'together', measuring);
      await startRun([...args, '--overwrite'], coordinator.data).done;
      const together = matrixDigest(scratch.path, 'together');
      expect(together, source).toBe(await measuredAlone(measuring));
    }
    // Their leases have forms that no other family has.
    const leased = ['deepseek3-fp8', 'kimi-k2', 'qwen3-vl-moe'];
    for (const name of sampleCases(
      [...new Set([...leased, ...recent.map((model) => model.name)])],
      leased,
    )) {
      const args = (out: string): string[] => {
        const file = join(scratch.path, `${name}-${out}.gguf`);
        return ['quantize', join(published, name), '--type', 'Q8_0', '--out', file, '--json'];
      };
      await startRun(args('together'), coordinator.data).done;
      await mustRunQuantd(args('alone'));
      expect(matrixDigest(scratch.path, `${name}-together`)).toBe(
        matrixDigest(scratch.path, `${name}-alone`),
      );
    }
  } finally {
    await endDaemons();
  }
});
