/**
 * Goal: `--adapter-only` writes only factors that llama.cpp applies.
 * Method: for the tensors in a family's `lora.applied`, compares the logits of `--lora` and of the merged file.
 * The soak also tries each kind of tensor alone.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { tensorKind } from '../../daemon/core/lora/adapter-gguf.ts';
import { families, familyOf } from '../../daemon/core/models/families.ts';
import { relativeRms } from '../forward/compare.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { makeScratch } from '../support/quantd.ts';
import { isSoak } from '../support/soak.ts';
import { convertUntied, listMatrices, writeFactors } from './gguf-factors.ts';
import { listedModels, openListedModel, TOKENS } from './listings.ts';

const claimed = new Map<string, string[]>();
for (const { architecture, lora } of families) {
  if (lora?.applied)
    claimed.set(architecture, [...(claimed.get(architecture) ?? []), ...lora.applied]);
}

describe.skipIf(whyNoOracle() !== undefined)('in llama.cpp', () => {
  const oracle = openOracle({ threads: 1 });
  const architectures = new Map<string, string>();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  beforeAll(async () => {
    for (const name of listedModels) {
      const config = (await openListedModel(name)).json('config.json');
      architectures.set(name, familyOf({ config }).architecture);
    }
    scratch = await makeScratch('applied-factors');
    return scratch.remove;
  });
  afterAll(() => oracle.close());

  const logitsOf = async (file: string, lora?: string): Promise<number[]> =>
    (await oracle.allLogits(file, [TOKENS], lora)).flat().flatMap((row) => [...row]);

  async function compare(
    base: string,
    architecture: string,
    kinds: readonly string[],
  ): Promise<void> {
    const { merged, lora } = await writeFactors(base, architecture, kinds);
    const expected = await logitsOf(merged);
    const effect = relativeRms(await logitsOf(base), expected);
    expect(relativeRms(await logitsOf(base, lora), expected), `${kinds}`).toBeLessThan(
      Math.min(2e-4, effect / 10),
    );
  }

  test.each([...claimed])('the factors that %s allows are applied', async (architecture, kinds) => {
    const unproven = new Set(kinds);
    for (const name of listedModels.filter((each) => architectures.get(each) === architecture)) {
      if (unproven.size === 0) break;
      const base = await convertUntied(name, join(scratch.path, name));
      const present = (await listMatrices(base)).map((tensor) => tensorKind(tensor.name));
      const tried = present.filter((kind) => unproven.delete(kind));
      if (tried.length > 0) await compare(base, architecture, tried);
      if (isSoak) for (const kind of tried) await compare(base, architecture, [kind]);
    }
    expect([...unproven]).toEqual([]);
  });
});
