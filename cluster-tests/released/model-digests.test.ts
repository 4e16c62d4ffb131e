/**
 * Goal: refactoring changes neither what a model's GGUF declares nor the name of its stored sums, into which
 * the names of operations and registers are hashed.
 * Method: digests of every fixture, from its checkpoint and from a GGUF, in a snapshot.
 */

import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, expect, test } from 'vitest';
import type { Checkpoint } from '../../daemon/core/checkpoint/checkpoint.ts';
import { layoutGguf } from '../../daemon/core/gguf/layout.ts';
import { describeModel, familyOf, forwardOf } from '../../daemon/core/models/families.ts';
import { headOptionsOf, measuredModel } from '../../daemon/core/models/forward/measured-model.ts';
import { arithmeticOf } from '../../daemon/core/plan/arithmetic.ts';
import { readSelfTests } from '../../kernels/self-tests.mjs';
import { calibrationRequest } from '../../proto/requests/requests.ts';
import { readCheckpoint } from '../damage/checkpoint-directory.ts';
import { openModel } from '../score/open-model.ts';

const fixtures = fileURLToPath(new URL('../../fixtures', import.meta.url));
const scratch = mkdtempSync(join(tmpdir(), 'quantd-digests-'));
afterAll(() => rmSync(scratch, { recursive: true }));

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const short = (data: Uint8Array | string): string =>
  createHash('sha256').update(data).digest('hex').slice(0, 16);

const { operations } = readSelfTests();
const passes = {
  imatrix: {},
  perplexity: { ppl: true, processOutput: true },
  refine: { moments: true, tiedOutput: true, quick: true },
};

function arithmetics(checkpoint: Checkpoint): Record<string, string> {
  const forward = forwardOf(checkpoint);
  return Object.fromEntries(
    Object.entries(passes).map(([name, options]) => {
      const head = headOptionsOf(calibrationRequest.parse(options), forward);
      return [name, arithmeticOf(sha256, forward, measuredModel(forward, 64, head), operations)];
    }),
  );
}

/** By fixture: the config that is read back from its GGUF, whose text is hashed into the name of its sums too. */
const configs: Record<string, string> = {};

async function digestsOf(name: string): Promise<object> {
  const checkpoint = await readCheckpoint(join(fixtures, name));
  const { general, parameters, vocabulary, tensors } = describeModel(checkpoint, 'model');
  const layout = layoutGguf({
    metadata: [...general, ...parameters, ...vocabulary],
    tensors: tensors.map(({ name, shape, keepF32 }) => ({
      name,
      shape,
      type: keepF32 ? 'F32' : 'BF16',
    })),
  });
  const sources = tensors.map(({ name, source }) =>
    source.kind === 'generated'
      ? [name, [...source.values]]
      : [name, source.parts.map(({ file, offset, bytes }) => [file, offset, bytes])],
  );
  const described = { header: short(layout.header), tensors: short(JSON.stringify(sources)) };
  // MTP heads and encoder-only models never run.
  if (name.endsWith('-assistant') || familyOf(checkpoint).isEncoderOnly) return described;
  // Learned weights stay zero: no digest depends on them.
  const bytes = Buffer.alloc(layout.fileBytes);
  bytes.set(layout.header);
  for (const [index, { source }] of tensors.entries()) {
    if (source.kind !== 'generated') continue;
    bytes.set(new Uint8Array(source.values.buffer), layout.tensors[index]?.offset);
  }
  const gguf = join(scratch, 'model.gguf');
  writeFileSync(gguf, bytes);
  const { checkpoint: ofGguf } = await openModel(gguf);
  configs[name] = short(JSON.stringify(ofGguf.config));
  const fromGguf = arithmetics(ofGguf);
  return { ...described, fromCheckpoint: arithmetics(checkpoint), fromGguf };
}

test('every fixture keeps its digests', async () => {
  const names = ['.', 'published']
    .flatMap((folder) => readdirSync(join(fixtures, folder)).map((name) => join(folder, name)))
    .filter((name) => existsSync(join(fixtures, name, 'config.json')))
    .filter((name) =>
      readdirSync(join(fixtures, name)).some((file) => file.endsWith('.safetensors')),
    );
  const digests: Record<string, object> = {};
  for (const name of names.sort()) digests[name] = await digestsOf(name);
  await expect(`${JSON.stringify(digests, undefined, 1)}\n`).toMatchFileSnapshot(
    join(fixtures, 'model-digests.json'),
  );
  await expect(`${JSON.stringify(configs, undefined, 1)}\n`).toMatchFileSnapshot(
    join(fixtures, 'model-configs.json'),
  );
});
