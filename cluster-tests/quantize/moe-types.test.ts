/**
 * Goal: a mix for experts has the types of its table, and the recipe of any file makes that file again.
 * Method: the shapes of the published 26B, and files that llama.cpp has quantized.
 *
 * @module-tag long
 */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import { typeGroups } from '../../daemon/core/recipe/type-groups.ts';
import { assignTypes, defaultOptions } from '../../daemon/core/recipe/type-rules.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { gemma4Tensors } from '../oracle/type-rules-models.ts';
import { listGguf } from '../published/listing.ts';
import { root } from '../support/built.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { connectQuantd, makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';

test.each([
  ['Q3_K_M_MOE', ['IQ4_XS 0', 'IQ3_XXS 1-29'], ['Q8_0 0', 'IQ4_NL 1-29']],
  ['IQ4_XS_MOE', ['IQ4_XS 0', 'IQ3_S 1-29'], ['Q8_0 0', 'IQ4_NL 1-29']],
  ['Q4_K_M_MOE', ['Q4_K 0-29'], ['Q8_0 0', 'Q5_1 1-29']],
  ['Q5_K_M_MOE', ['Q5_K 0-29'], ['Q8_0 0-29']],
  ['Q6_K_MOE', ['Q6_K 0-29'], ['Q8_0 0-29']],
])('%s lowers the precision of only the experts in Gemma 4 26B', (name, gateUp, down) => {
  const tensors = gemma4Tensors(30, true);
  const shape = { architecture: 'gemma4', layers: 30, heads: 16, kvHeads: 8, experts: 128 };
  const rules = { shape, tensors, ftype: parseFtype(name), options: defaultOptions };
  const typed = assignTypes({ ...rules, hasImportance: true }).flatMap(({ type, reason }, at) =>
    reason === 'kept' ? [] : [{ name: tensors[at]?.name ?? '', type }],
  );
  const of = (part: string): string[] =>
    typeGroups(typed.filter((tensor) => tensor.name.includes(part)))
      .map(({ type, layers }) => `${type} ${layers}`)
      .sort();
  expect([of('gate_up_exps'), of('down_exps')]).toEqual([gateUp.sort(), down.sort()]);
  const others = typed.filter((tensor) => !tensor.name.includes('_exps.'));
  expect(new Set(others.map(({ type }) => type))).toEqual(new Set(['Q8_0']));
});

describe.skipIf(whyNoOracle() !== undefined)('quantd recipe from', () => {
  const MODEL = join(root, 'fixtures', 'tiny-gemma4');
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let daemon: Awaited<ReturnType<typeof connectQuantd>>;
  const at = (...names: string[]): string => join(scratch.path, ...names);
  const quantd = (...args: string[]) => mustRunQuantd(args, { data: at('data') });
  beforeAll(async () => {
    scratch = await makeScratch('mixes');
    daemon = await connectQuantd(at('data'));
    const types = ['--type', 'BF16,Q4_K_M_MOE', '--name', 'm'];
    await quantd('quantize', MODEL, ...types, '--out', at('ours'));
  });
  afterAll(async () => {
    await oracle.close();
    await daemon.close();
    await scratch.remove();
  });

  test('reproduces the tensors of a third-party mix', async () => {
    const tensorTypes = [
      { pattern: 'blk\\.[02]\\.attn_v', type: blockTypes.Q8_0.id },
      { pattern: 'blk\\.1\\.ffn_down_exps', type: blockTypes.Q4_1.id },
      { pattern: 'token_embd', type: blockTypes.Q5_K.id },
    ];
    const output = at('theirs.gguf');
    await oracle.quantize({
      input: at('ours', 'm-BF16.gguf'),
      output,
      ftype: 'Q4_K_M',
      tensorTypes,
    });
    await writeFile(at('theirs.toml'), (await quantd('recipe', 'from', output)).stdout);
    await quantd(
      'quantize',
      MODEL,
      '--recipe',
      at('theirs.toml'),
      '--name',
      'm',
      '--out',
      at('like'),
    );
    const { tensors } = await listGguf(at('like', 'm-Q4_K_M_CUSTOM.gguf'));
    expect(tensors).toEqual((await listGguf(output)).tensors);
  });

  test('recognizes a built-in mix from the header of a file on a hub', async () => {
    const file = 'm-Q4_K_M_MOE.gguf';
    const hub = await startHub(await directoryRepository(at('ours'), { name: 'test-org/m' }));
    const asking = quantd('recipe', 'from', `test-org/m/${file}`, '--hub-url', hub.url);
    const { stdout } = await asking.finally(() => hub.close());
    expect(stdout).toMatch(/name = "Q4_K_M_MOE"\nftype = "Q4_K_M_MOE"\n$/);
    // One fragment, and the 128 KiB with the header again.
    expect(hub.served.get(file)).toBeLessThanOrEqual(2 ** 20 + 2 ** 17);
    const [logits] = await oracle.logits(at('ours', file), [[2, 100]]);
    expect(logits?.every(Number.isFinite)).toBe(true);
  });

  test('refuses to extract a recipe from a checkpoint, or to use an MoE type on a dense model', async () => {
    const dense = join(root, 'fixtures', 'published', 'qwen3');
    const options = { data: at('data') };
    expect((await runQuantd(['recipe', 'from', MODEL], options)).stderr).toContain('QD-4110');
    const { stderr } = await runQuantd(['plan', dense, '--type', 'Q4_K_M_MOE'], options);
    expect(stderr).toMatch(/QD-4109.*use Q4_K_M/s);
  });
});
