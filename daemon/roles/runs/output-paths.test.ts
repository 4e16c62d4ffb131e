/** Goal: a run looks where an earlier version would have put its outputs, and only where they are. */

import { expect, test } from 'vitest';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { findDestination, findDirsInUse, releaseDestination } from './output-paths.ts';

const described = {
  name: 'Marlowe-9B-it',
  checkpoint: { config: { model_type: 'gemma4' } },
} as unknown as DescribedSource;
const local = {} as Parameters<typeof findDestination>[2];
const ports = { splitPath: () => ({ directory: '/out', file: '' }) };
const request = { kind: 'quantize', out: '/out' } as QuantizeRequest;

test('previous default names are considered only if the user gave no name', () => {
  expect(findDestination(request, described, local, ports)).toEqual({
    outDir: '/out',
    previousDirs: [],
    previousNames: ['gemma4'],
    isRelease: false,
  });
  const named = { ...request, name: 'Marlowe-9B-it' };
  expect(findDestination(named, described, local, ports).previousNames).toEqual(['Marlowe-9B-it']);
});

test('a release folder is named after the model, and one in use under a previous name is found', async () => {
  const places = releaseDestination('/out', 'Marlowe-9B-it', ['gemma4', 'Marlowe-9B-it']);
  expect(places).toMatchObject({
    outDir: '/out/Marlowe-9B-it-GGUF',
    previousDirs: ['/out/gemma4-GGUF'],
  });
  const asked: [string, readonly string[]][] = [];
  const freeSpaceOf =
    (allocatedBytes: number) => async (directory: string, files: readonly string[]) => {
      asked.push([directory, files]);
      return { disk: '', freeBytes: 0, allocatedBytes };
    };
  const outputs = [{ previousFiles: ['gemma4-Q8_0.gguf'] }, {}];
  expect(await findDirsInUse(places, outputs, { freeSpaceOf: freeSpaceOf(0) })).toEqual([]);
  expect(await findDirsInUse(places, outputs, { freeSpaceOf: freeSpaceOf(4096) })).toEqual(
    places.previousDirs,
  );
  expect(asked[0]).toEqual(['/out/gemma4-GGUF', ['gemma4-Q8_0.gguf']]);
});
