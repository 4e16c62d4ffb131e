import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { RULES } from '../../daemon/core/release/lock.ts';
import { makeScratch } from '../support/quantd.ts';
import { libraries, openOracle, whyNoOracle } from './llama.ts';
import { madeModels, writeMadeGguf } from './made-gguf.ts';

describe.skipIf(whyNoOracle() !== undefined)('the oracle', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  beforeAll(async () => {
    scratch = await makeScratch('oracle');
  });
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  test('is the llama.cpp release that lockfiles record', async () => {
    const file = join(libraries, '_nlcBuildMetadata.json');
    const { buildOptions } = JSON.parse(await readFile(file, 'utf8'));
    expect(RULES).toBe(`llama.cpp ${buildOptions.llamaCpp.release}`);
  });

  // Goal: a refusal tells why, and the next call is not harmed. Method: ask for what cannot be.
  test("passes on llama.cpp's error messages", async () => {
    const missing = join(scratch.path, 'missing.gguf');
    const request = { input: missing, output: `${missing}.out`, ftype: 'F16' } as const;
    await expect(oracle.quantize(request)).rejects.toThrow(/missing\.gguf/);
    const garbage = join(scratch.path, 'garbage.gguf');
    await writeFile(garbage, 'GGUF and then nothing');
    await expect(oracle.tokenize(garbage, ['he'])).rejects.toThrow(/refuses to load/);
    await expect(oracle.quantize(request)).rejects.toThrow(/missing\.gguf/);
  });

  // Goal: llama.cpp may abort without taking the tests along. Method: weights so large that no
  // codebook has a neighbour for them, which it asserts never happens, then ask again.
  test('recovers when its child process dies', async () => {
    const [model] = madeModels;
    const input = join(scratch.path, 'plain.gguf');
    await writeMadeGguf(input, model ?? expect.unreachable(), 'F32');
    const request = { output: `${input}.out`, ftype: 26 };
    await oracle.quantize({ ...request, input });
    const huge = await readFile(input);
    huge.fill(0x7e, huge.length / 2);
    await writeFile(`${input}.huge`, huge);
    const died = oracle.quantize({ ...request, input: `${input}.huge` });
    await expect(died).rejects.toThrow(/died .*\n[\s\S]*ASSERT/);
    await oracle.quantize({ ...request, input });
  });
});
