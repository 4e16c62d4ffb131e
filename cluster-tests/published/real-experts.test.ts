/**
 * Goal: a real mixture of experts, from its name to a release that answers. A part of the soak: it fetches 2.7 GB.
 * Method: Granite 3.1 1B-A400M against the listing of llama.cpp's converter, and against libllama.
 */

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { llamaForward } from '../forward/llama-forward.ts';
import { type Entry, meansOf } from '../imatrix/write-imatrix.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { isWithoutRealModel } from '../support/real-model.ts';
import { models, published } from './families.ts';
import { differences, type Listing, listGguf } from './listing.ts';

const NAME = 'granite-3.1-1b-a400m-instruct';
const MODEL = `ibm-granite/${NAME}`;
const TEXT = fileURLToPath(new URL('../../fixtures/evaluation.txt', import.meta.url));
const [CHUNKS, TOKENS] = [2, 512];
const timeoutMs = 3_600_000;
const isLeftOut = whyNoOracle() !== undefined || (await isWithoutRealModel('real experts'));

describe.skipIf(isLeftOut)(NAME, { timeout: timeoutMs }, () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  const at = (name: string): string => join(scratch.path, name);
  const bf16 = (): string => at('bf16.gguf');
  const small = (): string => at(`${NAME}-GGUF/${NAME}-Q4_K_M.gguf`);
  const matrix = (): string => at(`${NAME}-GGUF/${NAME}-imatrix.gguf`);

  beforeAll(async () => {
    scratch = await makeScratch('real-experts');
    const run = (...args: string[]) => mustRunQuantd(args, { data: at('data'), timeoutMs });
    await run('convert', MODEL, '--type', 'BF16', '--out', bf16(), '--keep-source');
    const outputs = ['--type', 'Q4_K_M', '--out', scratch.path, '--no-score'];
    await run('release', MODEL, ...outputs, '--calibration', TEXT, '--chunks', `${CHUNKS}`);
  }, timeoutMs);
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  test("BF16 tensors and keys match llama.cpp's converter", async () => {
    const text = await readFile(join(published, NAME, 'official-BF16.json'), 'utf8');
    const official = JSON.parse(text) as Listing;
    const keys = {
      ...official.keys,
      ...models.find(({ name }) => name === 'granite-moe')?.ownKeys,
    };
    expect(differences(await listGguf(bf16()), { ...official, keys })).toEqual([]);
  });

  test('Q4_K_M tensors match llama-quantize with the same imatrix', async () => {
    const importance = (await entriesOf(matrix())).map(({ name, sums, counts }) => {
      return { name, weights: meansOf(sums, counts) };
    });
    const output = at('theirs.gguf');
    await oracle.quantize({ input: bf16(), output, ftype: 'Q4_K_M', importance });
    const [ours, theirs] = [await listGguf(small()), await listGguf(output)];
    expect(differences({ ...ours, keys: {} }, { ...theirs, keys: {} })).toEqual([]);
  });

  test("the imatrix matches the one computed from llama.cpp's graph", async () => {
    const [ids = []] = await oracle.tokenize(small(), [await readFile(TEXT, 'utf8')]);
    const chunks = Array.from({ length: CHUNKS }, (_, n) =>
      Int32Array.from(ids.slice(n * TOKENS, (n + 1) * TOKENS)),
    );
    const { statistics } = await llamaForward({ gguf: bf16(), chunks, want: { statistics: true } });
    const entries = await entriesOf(matrix());
    expect(entries.map(({ name }) => name).sort()).toEqual([...statistics.keys()].sort());
    const distances = entries.map(({ name, sums }) => {
      const theirs = statistics.get(name)?.sums ?? new Float64Array();
      const apart = theirs.reduce((sum, value, n) => sum + Math.abs(value - (sums[n] ?? 0)), 0);
      return apart / theirs.reduce((sum, value) => sum + value, 0);
    });
    console.log(`largest relative distance of an entry: ${Math.max(...distances)}`);
    // Rounding to BF16 sends a few tokens to other experts.
    expect(Math.max(...distances)).toBeLessThan(0.02);
  });

  test('Q4_K_M says that the capital of France is Paris', async () => {
    const turn = (role: string): string => `<|start_of_role|>${role}<|end_of_role|>`;
    const question = `${turn('user')}What is the capital of France?<|end_of_text|>\n${turn('assistant')}`;
    const texts = [question, 'The capital of France is Paris.'];
    const [asked = [], answer = []] = await oracle.tokenize(small(), texts);
    const [logits = []] = await oracle.allLogits(small(), [[...asked, ...answer]]);
    const best = logits.map((row) => row.indexOf(row.reduce((a, b) => Math.max(a, b))));
    expect(best.slice(asked.length - 1, -1)).toEqual(answer);
  });
});

async function entriesOf(file: string): Promise<Entry[]> {
  const { tensors } = await readGguf(file);
  const numbers = (wanted: string): Float32Array => {
    const { bytes = [] } = tensors.find(({ name }) => name === wanted) ?? {};
    return new Float32Array(Uint8Array.from(bytes).buffer);
  };
  return tensors
    .flatMap(({ name }) => /^(.*)\.in_sum2$/.exec(name)?.[1] ?? [])
    .map((name) => ({ name, sums: numbers(`${name}.in_sum2`), counts: numbers(`${name}.counts`) }));
}
