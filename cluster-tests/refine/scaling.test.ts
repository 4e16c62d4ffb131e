/**
 * Goal: scaled channels leave the function of every family as it is.
 * Method: llama.cpp computes the logits of F32 files with and without scaled channels.
 *
 * @module-tag long
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { models } from '../published/families.ts';
import { connectQuantd, makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';

const RECIPE = `recipe = 6
[[output]]
ftype = "F32"
[[output]]
name = "scaled"
ftype = "F32"
scale = true
`;
const TOKENS = Array.from({ length: 24 }, (_, at) => 5 + 7 * at);
const sources = [
  ...['tiny-gemma4', 'tiny-gemma4-e'],
  ...models.map(({ name }) => `published/${name}`),
];

const ATTENTION = 'attn_k attn_norm attn_q attn_v';
/** The kinds of tensors that change. They decide the bytes of `_MIXR`. */
const SCALED: Readonly<Record<string, string>> = {
  'published/llama3': `${ATTENTION} ffn_down ffn_gate ffn_norm ffn_up`,
  'published/phi3': 'attn_norm attn_qkv ffn_down ffn_norm ffn_up',
  'published/granite-moe': `${ATTENTION} ffn_down_exps ffn_gate_exps ffn_gate_inp ffn_norm ffn_up_exps`,
  // Its experts are MXFP4, and stay so.
  'published/gpt-oss': ATTENTION,
  'published/qwen35-moe':
    'attn_gate attn_k attn_norm attn_q attn_qkv attn_v ffn_down_exps ffn_down_shexp ffn_gate_exps ffn_gate_inp ' +
    'ffn_gate_inp_shexp ffn_gate_shexp ffn_up_exps ffn_up_shexp post_attention_norm ssm_alpha ssm_beta',
  'tiny-gemma4': `${ATTENTION} ffn_down ffn_down_exps ffn_gate ffn_gate_up_exps ffn_norm ffn_up pre_ffw_norm_2`,
};

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let daemon: Awaited<ReturnType<typeof connectQuantd>>;
  const at = (...names: string[]): string => join(scratch.path, ...names);
  beforeAll(async () => {
    scratch = await makeScratch('scaling');
    daemon = await connectQuantd(at('data'));
    writeFileSync(at('recipe.toml'), RECIPE);
  });
  afterAll(async () => {
    await Promise.all([oracle.close(), daemon.close()]);
    await scratch.remove();
  });

  // The last two have an indexer and a state-space layer.
  const usual = [...Object.keys(SCALED), 'published/glm-dsa', 'published/nemotron3'];
  test.each(sampleCases(sources, usual))(
    '%s has the same logits with scaled channels',
    async (source) => {
      const text = ['--calibration', 'fixtures/calibration.txt', '--chunks', '2', '--ctx', '64'];
      const outputs = ['--recipe', at('recipe.toml'), '--name', 'm', '--out', at(source)];
      await mustRunQuantd(['quantize', `fixtures/${source}`, ...text, ...outputs], {
        data: at('data'),
      });
      const files = [at(source, 'm-F32.gguf'), at(source, 'm-scaled.gguf')] as const;
      const [plain, scaled] = await Promise.all([readGguf(files[0]), readGguf(files[1])]);
      const names = plain.tensors
        .filter(({ bytes }, index) => !scaled.tensors[index]?.bytes.equals(bytes))
        .map(({ name }) => name);
      // An indexer reads the norms of its layer, and matters only for more tokens than are compared here.
      const indexed = plain.tensors.flatMap(
        ({ name }) => /^blk\.\d+\.(?=indexer)/.exec(name) ?? [],
      );
      expect(
        names.filter(
          (name) => name.includes('norm') && indexed.some((layer) => name.startsWith(layer)),
        ),
      ).toEqual([]);
      const changed = names.map((name) => name.replace(/^blk\.\d+\.|\.weight$/g, ''));
      expect(changed).not.toEqual([]);
      if (source in SCALED) expect([...new Set(changed)].sort().join(' ')).toBe(SCALED[source]);

      const logitsOf = async (file: string): Promise<number[]> =>
        (await oracle.allLogits(file, [TOKENS])).flat().flatMap((row) => [...row]);
      const [wanted, found] = [await logitsOf(files[0]), await logitsOf(files[1])];
      const size = (numbers: number[]): number =>
        Math.sqrt(numbers.reduce((sum, x) => sum + x * x, 0));
      const distance = size(wanted.map((logit, index) => logit - (found[index] ?? 0)));
      // llama.cpp's GELU has the precision of F16; the other families are within 1e-6.
      expect(distance / size(wanted)).toBeLessThan(1e-3);
    },
  );
});
