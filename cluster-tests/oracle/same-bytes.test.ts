import { join } from 'node:path';
import process from 'node:process';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { writeCheckpoint } from '../support/checkpoints/generate.ts';
import { type CheckpointSpec, checkpointSpecs } from '../support/checkpoints/spec.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { sampleCases, sampleEvery } from '../support/soak.ts';
import { compareGguf } from './compare-gguf.ts';
import { readGguf } from './gguf-file.ts';
import { type Ftype, ftypes, openOracle, type QuantizeOptions, whyNoOracle } from './llama.ts';

const { SEED = '1' } = process.env;
const specs = checkpointSpecs(Number(SEED));
const everyType = Object.keys(ftypes) as Ftype[];

// Goal: what we make straight from a checkpoint is, to the last byte, what llama.cpp makes in two
// steps. Method: convert to the checkpoint's own type, let llama.cpp quantize that to each type,
// and compare with one run of our own over all of them.
describe.skipIf(whyNoOracle() !== undefined)("output is identical to llama.cpp's", () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  beforeAll(async () => {
    scratch = await makeScratch('same-bytes');
  });
  afterAll(async () => {
    await oracle.close();
    await scratch.remove();
  });

  const sameBytes = async (_: string, spec: CheckpointSpec): Promise<void> => {
    const index = specs.indexOf(spec);
    const types = index === 0 ? everyType : sampleEvery(everyType, 5, index);
    const differences = await compareTypes(spec, types, { words: [], options: {} });
    expect(differences, `SEED=${SEED}`).toEqual([]);
  };
  const named = specs.map((spec) => [spec.name, spec] as const);
  test.each(named.slice(0, 2))('%s', sameBytes);
  test.each(sampleEvery(named.slice(2), 2, 1))('%s', { tags: 'long' }, sameBytes);

  // Type numbers are those of ggml: Q8_0 is 8, Q5_1 is 7, Q6_K is 14.
  test.each<readonly [string, Choice]>([
    ['--pure', { words: ['--pure'], options: { pure: true } }],
    [
      '--tensor-type, where the first match wins',
      {
        words: ['--tensor-type', 'attn_q=Q6_K', '--tensor-type', 'attn_=Q8_0'],
        options: {
          tensorTypes: [
            { pattern: 'attn_q', type: 14 },
            { pattern: 'attn_', type: 8 },
          ],
        },
      },
    ],
    [
      '--tensor-type with --pure',
      {
        words: ['--pure', '--tensor-type', 'blk\\.(0|2)\\.ffn_.*=Q5_1'],
        options: { pure: true, tensorTypes: [{ pattern: 'blk\\.(0|2)\\.ffn_.*', type: 7 }] },
      },
    ],
  ])('%s', { tags: 'long' }, async (_, choice) => {
    for (const name of sampleCases(['moe', 'dense-deep'], ['moe'])) {
      const spec = specs.find((candidate) => candidate.name === name);
      if (spec === undefined) throw new Error(`no spec ${name}`);
      const differences = await compareTypes(spec, ['Q2_K', 'Q4_K_M', 'Q5_0'], choice);
      expect(differences, `SEED=${SEED}`).toEqual([]);
    }
  });

  interface Choice {
    readonly words: readonly string[];
    readonly options: QuantizeOptions;
  }

  async function compareTypes(
    spec: CheckpointSpec,
    types: readonly Ftype[],
    { words: args, options }: Choice,
  ): Promise<string[]> {
    const directory = join(scratch.path, `${spec.name}-${args.length}`);
    const checkpoint = join(directory, 'source');
    // Each run wants an output directory of its own.
    const converted = join(directory, 'converted', 'model.gguf');
    const outputs = join(directory, 'quantized');
    const named = ['--name', spec.name];
    await writeCheckpoint(checkpoint, spec);
    const ask = ['quantize', checkpoint, '--type', types.join(','), '--out', outputs];
    await Promise.all([
      mustRunQuantd(['convert', checkpoint, '--type', spec.dtype, '--out', converted, ...named]),
      mustRunQuantd([...ask, ...named, ...args]),
    ]);
    const differences: string[] = [];
    for (const type of types) {
      const [ours, theirs] = [join(outputs, `${spec.name}-${type}.gguf`), `${converted}.${type}`];
      await oracle.quantize({ input: converted, output: theirs, ftype: type, ...options });
      const found = compareGguf({ ours: await readGguf(ours), theirs: await readGguf(theirs) });
      differences.push(...found.map((difference) => `${type}: ${difference}`));
    }
    return differences;
  }
});
