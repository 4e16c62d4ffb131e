/** Goal: what a coordinator says of an output is understood, or refused, and never believed. */

import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Assemble } from '../../../proto/peer/peer-messages.ts';
import { outputId, type UnitId } from '../ids/unit-id.ts';
import { assemblyMap, BadAssembly, type MappedOutput, readAssemblyMap } from './assembly-map.ts';
import { outputExtents } from './extent-list.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

const anyOutput = fc
  .record({
    header: fc.uint8Array({ minLength: 1, maxLength: 50 }),
    extents: fc.array(
      fc.record({ gap: fc.nat(40), bytes: fc.integer({ min: 1, max: 1000 }), seed: fc.nat() }),
      { maxLength: 8 },
    ),
    tail: fc.nat(40),
  })
  .map(({ header, extents, tail }): MappedOutput => {
    let end = header.length;
    const placed = extents.map(({ gap, bytes, seed }) => {
      const offset = end + gap;
      end = offset + bytes;
      return { offset, bytes, unit: sha256(Uint8Array.of(seed, seed >> 8)).toHex() as UnitId };
    });
    const fileBytes = end + tail;
    const id = outputId(sha256, header, fileBytes, placed);
    return {
      file: 'model-Q4_0.gguf',
      layout: { header, fileBytes },
      extents: outputExtents(placed),
      id,
    };
  });

function claimOf(output: MappedOutput, map: Uint8Array): Assemble {
  return {
    kind: 'assemble',
    run: '0'.repeat(32),
    output: { release: '1'.repeat(32), file: output.file },
    id: output.id,
    fileBytes: output.layout.fileBytes,
    headerBytes: output.layout.header.length,
    extentCount: output.extents.length,
    map: sha256(map),
    formers: [],
    whereBegun: false,
  };
}

test('an output round-trips through its assembly map', async () => {
  await fc.assert(
    fc.property(anyOutput, (output) => {
      const map = assemblyMap(output);
      expect(readAssemblyMap(claimOf(output, map), map, sha256)).toEqual(output);
    }),
  );
});

test('an altered assembly map or message is refused', async () => {
  await fc.assert(
    fc.property(anyOutput, fc.nat(), fc.integer({ min: 1, max: 255 }), (output, at, change) => {
      const map = assemblyMap(output);
      const claim = claimOf(output, map);
      const other = map.slice();
      other[at % map.length] = (map[at % map.length] ?? 0) ^ change;
      const { headerBytes, extentCount, fileBytes } = claim;
      const isOffset =
        at % map.length >= headerBytes && ((at % map.length) - headerBytes) % 48 < 16;
      // Another place of the same extents has the same id, and is as good a place where it is one.
      if (!isOffset) expect(() => readAssemblyMap(claim, other, sha256)).toThrow(BadAssembly);
      const wrong = [
        { ...claim, id: sha256(claim.id) },
        { ...claim, extentCount: extentCount + 1 },
        { ...claim, headerBytes: headerBytes + 1 },
        { ...claim, fileBytes: fileBytes + 1 },
      ];
      for (const each of wrong)
        expect(() => readAssemblyMap(each, map, sha256)).toThrow(BadAssembly);
    }),
  );
});

test('extents must be in order and inside the file', () => {
  const header = new Uint8Array(10);
  const unit = sha256(header).toHex() as UnitId;
  const bad: [number, number][][] = [
    [[9, 5]],
    [[10, 0]],
    [[10, 91]],
    [[200, 1]],
    [
      [10, 20],
      [29, 5],
    ],
    [[10, Number.MAX_SAFE_INTEGER]],
  ];
  for (const places of bad) {
    const extents = places.map(([offset, bytes]) => ({ offset, bytes, unit }));
    const id = outputId(sha256, header, 100, extents);
    const output = {
      file: 'a.gguf',
      layout: { header, fileBytes: 100 },
      extents: outputExtents(extents),
      id,
    };
    const map = assemblyMap(output);
    expect(() => readAssemblyMap(claimOf(output, map), map, sha256)).toThrow(BadAssembly);
  }
});

test('the header must fit in the file, even without extents', () => {
  const header = new Uint8Array(10);
  for (const fileBytes of [9, 10]) {
    const layout = { header, fileBytes };
    const id = outputId(sha256, header, fileBytes, []);
    const output = { file: 'a.gguf', layout, extents: outputExtents([]), id };
    const map = assemblyMap(output);
    const read = (): unknown => readAssemblyMap(claimOf(output, map), map, sha256);
    if (fileBytes < header.length)
      expect(read).toThrow('the header extends past the end of the file');
    else expect(read()).toMatchObject({ id });
  }
});
