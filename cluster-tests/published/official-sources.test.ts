/**
 * Goal: the GGUF of any family, as llama.cpp's own converter writes it, is quantized to the very file that
 * llama.cpp makes of it. Method: such headers, to the last key and tensor, with random weights; both
 * programs quantize them.
 *
 * @module-tag long
 */

import { existsSync, readdirSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import type { MetadataValue } from '../../daemon/core/gguf/metadata.ts';
import { parseBlockType } from '../../daemon/core/recipe/ftypes.ts';
import { compareGguf } from '../oracle/compare-gguf.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { writeLayout } from '../oracle/made-gguf.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';
import { published } from './families.ts';
import type { Listing } from './listing.ts';

// Whole models are large: real-model.test.ts, real-experts.test.ts. Our llama.cpp is older than the others.
const SKIPPED = /^(?:SmolLM2|granite-3|inkling2|qwen4-(?:moe|dense)|muse-glimmer-)/;
const tiny = readdirSync(published).filter((name) => !SKIPPED.test(name));
const listings = tiny
  .flatMap((name) =>
    ['official.json', 'official-BF16.json', 'mmproj-official-F16.json'].map((file) =>
      join(name, file),
    ),
  )
  .filter((path) => existsSync(join(published, path)));
/** What no other has: a last dimension of 1, packed experts, an encoder for sound. */
const context = /^(?:qwen35-moe|gpt-oss)|mmproj/;

describe.skipIf(whyNoOracle() !== undefined)(
  'quantizing a GGUF from another converter matches llama.cpp',
  () => {
    const oracle = openOracle();
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    beforeAll(async () => {
      scratch = await makeScratch('official');
    });
    afterAll(async () => {
      await oracle.close();
      await scratch.remove();
    });

    const isTheirs = async (path: string): Promise<void> => {
      const input = join(scratch.path, path.replace('/', '-'));
      const packed = await writeListed(input, path);
      // llama.cpp dies of a projector with IQ4_XS, whose rules ask for a layer's heads.
      const usual = { Q4_K_M: 15, Q6_K: 18, ...(path.includes('mmproj') ? {} : { IQ4_XS: 30 }) };
      // Its matrices are Q8_0 already, which both programs refuse to quantize again.
      const isEightBit = path.startsWith('deepseek4');
      const types = isEightBit ? { MXFP4_MOE: 38 } : usual;
      const out = `${input}-out`;
      const ask = ['quantize', input, '--type', Object.keys(types).join(','), '--name', 'ours'];
      const run = await mustRunQuantd([...ask, '--out', out, '--json']);
      const notice = `${packed} expert tensors are already MXFP4 and are kept`;
      const reported = parseEvents(run).some(({ text }) => String(text).includes(notice));
      expect(reported).toBe(packed > 0 && !isEightBit);
      for (const [type, ftype] of Object.entries(types)) {
        const output = `${input}-theirs`;
        // It refuses packed experts, unless it is told to leave them.
        const tensorTypes = [{ pattern: '_exps', type: blockTypes.MXFP4.id }];
        await oracle.quantize({ input, output, ftype, ...(packed > 0 ? { tensorTypes } : {}) });
        const name = readdirSync(out).find((file) => file.endsWith(`ours-${type}.gguf`)) ?? type;
        const ours = await readGguf(join(out, name));
        expect(compareGguf({ ours, theirs: await readGguf(output) }), type).toEqual([]);
      }
    };
    test.each(listings.filter((path) => context.test(path)))('%s', isTheirs);
    test.each(
      sampleEvery(
        listings.filter((path) => !context.test(path)),
        6,
      ),
    )('%s', isTheirs);
  },
);

/** @returns how many of the tensors are packed */
async function writeListed(file: string, path: string): Promise<number> {
  const { keys, tensors }: Listing = JSON.parse(await readFile(join(published, path), 'utf8'));
  const metadata = Object.entries(keys).map(([key, { type, value }]) => {
    const [of, array] = type.replaceAll('str', 'string').split(' of ').reverse();
    const typed = array === undefined ? { type: of, value } : { type: array, of, value };
    // As the listing has it, which llama.cpp's own file was read for.
    return { key, value: typed as MetadataValue };
  });
  const typed = tensors.map(({ name, shape, type }) => ({
    name,
    shape,
    type: parseBlockType(type),
  }));
  await writeLayout(file, layoutGguf({ metadata, tensors: typed }));
  return typed.filter(({ type }) => type === 'MXFP4').length;
}
