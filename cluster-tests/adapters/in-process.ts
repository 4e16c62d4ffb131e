/** Opens and describes edited adapters without a daemon. */

import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { afterAll, beforeAll } from 'vitest';
import { openSource } from '../../daemon/adapters/disk/source/source-directory.ts';
import { loadKernels } from '../../daemon/adapters/native/kernels.ts';
import { openChatTemplate } from '../../daemon/adapters/text/chat-template.ts';
import { parseYaml } from '../../daemon/adapters/text/yaml.ts';
import type { Source } from '../../daemon/ports/index.ts';
import { describeSource } from '../../daemon/roles/inputs/describe-source.ts';
import { withEncoders } from '../../daemon/roles/inputs/open-encoders.ts';
import { readSmall } from '../../daemon/roles/inputs/read-file.ts';
import { type AdapterOptions, openModelSource } from '../../daemon/roles/lora/open-adapter.ts';
import { quantizeRequest } from '../../proto/requests/requests.ts';
import { addonPath } from '../support/built.ts';
import { readSafetensors, type StoredTensor } from '../support/checkpoints/rewrite-safetensors.ts';
import { makeScratch } from '../support/quantd.ts';
import { copyAdapter, type Edit } from './fixtures.ts';

export const WEIGHTS = 'model.safetensors';
export const byName = (file: Uint8Array = new Uint8Array(0)) =>
  new Map(readSafetensors(Buffer.from(file)).tensors.map((tensor) => [tensor.name, tensor]));
export const digest = (tensors: ReadonlyMap<string, StoredTensor>) =>
  Object.fromEntries(
    [...tensors].map(([name, { bytes }]) => [name, createHash('sha1').update(bytes).digest('hex')]),
  );

export const mapTensors = (
  change: (tensor: StoredTensor) => StoredTensor | StoredTensor[],
): Edit => ({
  tensors: (all) => all.flatMap(change),
});
export const rename = (from: string | RegExp, to: string): Edit =>
  mapTensors((tensor) => ({ ...tensor, name: tensor.name.replace(from, to) }));
export const drop = (part: string): Edit =>
  mapTensors((tensor) => (tensor.name.includes(part) ? [] : tensor));

/** Call it once, at the top of a test file. */
export function setUpAdapters() {
  const kernels = loadKernels({ addonPath, threads: 1 });
  const { signal } = new AbortController();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let folders = 0;
  beforeAll(async () => {
    scratch = await makeScratch('adapter-opening');
  });
  afterAll(async () => {
    kernels.close();
    await scratch.remove();
  });

  const newFolder = (): string => join(scratch.path, `${folders++}`, 'my-adapter');
  const copy = (name: string, edit?: Edit): string => copyAdapter(name, newFolder(), edit);

  async function use<Result>(
    folder: string,
    options: AdapterOptions,
    work: (source: Source) => Promise<Result>,
  ) {
    const source = await openModelSource(folder, options, {
      kernels,
      sha256: (bytes) => createHash('sha256').update(bytes).digest(),
      open: (path) => openSource(path, { hashFile: kernels.sha256File }),
    });
    return await work(source).finally(() => source.close());
  }

  function describe(
    folder: string,
    fields: AdapterOptions & { mmproj?: string[]; name?: string } = {},
  ) {
    const request = quantizeRequest.parse({
      kind: 'quantize',
      source: folder,
      out: '/',
      ...fields,
    });
    return use(folder, fields, async (source) => {
      const described = await describeSource(
        source,
        request,
        { openTemplate: openChatTemplate, parseYaml: async (text) => parseYaml(text) },
        signal,
      );
      return await withEncoders(described, request, source, signal);
    });
  }

  const merge = (folder: string, base?: string) =>
    use(folder, { base }, async (source) => byName(await readSmall(source, WEIGHTS, 1e8, signal)));
  return { signal, newFolder, copy, use, describe, merge };
}
