/**
 * Goal: what llama.cpp does in one architecture alone is done here too, also after it was raised to another
 * release. Method: each architecture that it knows, with every name of a tensor that it knows.
 */

import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import {
  assignTypes,
  defaultOptions,
  type TypeRequest,
} from '../../daemon/core/recipe/type-rules.ts';
import { makeScratch } from '../support/quantd.ts';
import { openOracle, whyNoOracle } from './llama.ts';
import { ask, knownNames, knownWords } from './type-rules-ask.ts';
import { tensor } from './type-rules-models.ts';

const special = ['falcon', 'glm5-next', 'limite', 'metis16', 'muse-spark', 'vllm-decision2'];

describe.skipIf(whyNoOracle() !== undefined)('architectures', () => {
  test("with special type rules match llama.cpp's types", () => {
    expect(differencesIn(special)).toEqual([]);
  });

  test('known to llama.cpp all match its types', { tags: 'long' }, async () => {
    const architectures = await knownArchitectures();
    expect(architectures).toEqual(expect.arrayContaining([...special, 'llama', 'qwen35moe']));
    console.log(`${architectures.length} architectures`);
    expect(differencesIn(architectures)).toEqual([]);
  });
});

function differencesIn(architectures: readonly string[]): string[] {
  const names = ['', 'blk.0.'].flatMap((front) =>
    knownNames().map((name) => (name.startsWith('blk.') ? name : `${front}${name}`)),
  );
  // llama.cpp has no space for longer ones.
  const tensors = [...new Set(names)]
    .map((name) => tensor(`${name}.weight`, 256, 8))
    .filter(({ name }) => name.length < 64);
  const requests = architectures.map((architecture): TypeRequest => {
    const shape = { architecture, layers: 8, heads: 8, kvHeads: 4, experts: 0 };
    const ftype = parseFtype('Q4_K_M');
    return { shape, tensors, ftype, options: defaultOptions, hasImportance: false };
  });
  const theirs = ask(requests);
  return requests.flatMap((request, index) =>
    assignTypes(request).flatMap(({ type }, place) => {
      const wanted = theirs[index]?.[place];
      const about = `${request.shape.architecture}, ${tensors[place]?.name}`;
      return type === wanted ? [] : [`${about}: ${type} instead of ${wanted}`];
    }),
  );
}

/** Whatever in its library may be a name of one, and is none that it does not know. */
async function knownArchitectures(): Promise<string[]> {
  const scratch = await makeScratch('architectures');
  const oracle = openOracle({ threads: 1 });
  try {
    const known: string[] = [];
    for (const value of knownWords()) {
      const input = join(scratch.path, 'input.gguf');
      const metadata = [{ key: 'general.architecture', value: { type: 'string' as const, value } }];
      await writeFile(input, layoutGguf({ metadata, tensors: [] }).header);
      const request = { input, output: `${input}.out`, ftype: 'Q8_0' as const };
      const output = await oracle.quantize(request).catch(String);
      if (!/un(?:known|supported) model architecture/.test(output ?? '')) known.push(value);
    }
    return known;
  } finally {
    await oracle.close();
    await scratch.remove();
  }
}
