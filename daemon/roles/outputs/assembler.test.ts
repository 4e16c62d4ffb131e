/**
 * Goal: reading back finds every byte that is not what was stored, and its digest is the file's.
 * Method: outputs of random extents and gaps on the real disk, with bytes changed behind our back.
 */

import { createHash } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import * as fc from 'fast-check';
import { afterAll, expect, test } from 'vitest';
import { addonPath } from '../../../cluster-tests/support/built.ts';
import { openOutputDirectory } from '../../adapters/disk/output-files.ts';
import { loadKernels } from '../../adapters/native/kernels.ts';
import type { UnitId } from '../../core/ids/unit-id.ts';
import {
  type OutputExtentIndex,
  type OutputExtents,
  outputExtents,
} from '../../core/plan/extent-list.ts';
import type { OutputExtent, PlannedOutput } from '../../core/plan/plan.ts';
import type { OutputDirectory, OutputFile } from '../../ports/index.ts';
import { outputFaults } from '../shared/faults.ts';
import { Assembler } from './assembler.ts';

const scratch = mkdtempSync(join(tmpdir(), 'quantd-assembler-'));
const kernels = loadKernels({ addonPath, threads: 2 });
afterAll(() => {
  kernels.close();
  rmSync(scratch, { recursive: true });
});

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();
const signal = new AbortController().signal;

interface Made {
  readonly output: PlannedOutput;
  readonly extents: OutputExtents<Uint8Array>;
  readonly expected: Buffer;
}

/** An output of the extents' bytes with as many zeros in front of each, and some at the end. */
function makeOutput(
  header: Uint8Array,
  parts: readonly (readonly [number, Uint8Array])[],
  end: number,
): Made {
  let at = header.length;
  const extents: OutputExtent[] = parts.map(([gap, { length }], task) => {
    const offset = at + gap;
    at = offset + length;
    return { unit: `unit ${task}` as UnitId, task, offset, bytes: length };
  });
  const fileBytes = at + end;
  const expected = Buffer.alloc(fileBytes);
  expected.set(header);
  for (const [index, [, bytes]] of parts.entries()) expected.set(bytes, extents[index]?.offset);
  const layout = { header, fileBytes, dataStart: header.length, tensors: [] };
  const named = { file: 'model.gguf', layout };
  const output = { ...named, extents: outputExtents(extents), id: sha256(expected) };
  return { output, extents: outputExtents(parts.map(([, bytes]) => bytes)), expected };
}

const anyBytes = (maxLength: number): fc.Arbitrary<Uint8Array> =>
  fc.uint8Array({ minLength: 1, maxLength });
const anyOutput: fc.Arbitrary<Made> = fc
  .tuple(
    anyBytes(200),
    fc.array(fc.tuple(fc.nat(70), anyBytes(700)), { minLength: 1, maxLength: 12 }),
    fc.nat(40),
  )
  .map((parts) => makeOutput(...parts));

/** Opens `output` in a directory of its own, with every extent written and committed. */
async function assemble({ output, extents }: Made, change?: (file: OutputFile) => void) {
  const path = mkdtempSync(join(scratch, 'out-'));
  const real = await openOutputDirectory(path, kernels);
  const directory: OutputDirectory = {
    ...real,
    open: async (...args) => {
      const file = await real.open(...args);
      change?.(file);
      return file;
    },
  };
  const assembler = await Assembler.open(output, false, { directory, sha256 });
  for (const [extent, bytes] of extents.entries())
    await assembler.write(extent, bytes, sha256(bytes));
  await assembler.commit();
  const close = async (): Promise<void> => {
    await assembler.close();
    await directory.close();
  };
  return { assembler, path: join(path, output.file), close };
}

test('the read-back digest matches the sealed file', async () => {
  await fc.assert(
    fc.property(anyOutput, async (made) => {
      const { assembler, path, close } = await assemble(made);
      let bytes = 0;
      const lost = await assembler.verify((more) => {
        bytes += more;
      }, signal);
      expect(lost).toEqual([]);
      expect(bytes).toBe(made.expected.length);
      const digest = await assembler.seal();
      expect(digest).toBe(Buffer.from(sha256(made.expected)).toString('hex'));
      expect(readFileSync(path).equals(made.expected)).toBe(true);
      await close();
    }),
    { numRuns: 30 },
  );
});

test('a corrupt byte invalidates its extent, or is repaired if it is outside all extents', async () => {
  await fc.assert(
    fc.property(anyOutput, fc.nat(), fc.integer({ min: 1, max: 255 }), async (made, at, by) => {
      const { assembler, path, close } = await assemble(made);
      const { output, extents, expected } = made;
      const place = at % expected.length;
      const bytes = Buffer.from(expected);
      bytes[place] = (bytes[place] ?? 0) ^ by;
      writeFileSync(`${path}.part`, bytes);
      const hit = output.extents.findIndex(
        (extent) => place >= extent.offset && place < extent.offset + extent.bytes,
      );
      expect(await assembler.verify(() => undefined, signal)).toEqual(hit === -1 ? [] : [hit]);
      if (hit !== -1) {
        const again = extents[hit] ?? new Uint8Array(0);
        expect(assembler.hasExtent(hit)).toBe(false);
        await assembler.write(hit, again, sha256(again));
        await assembler.commit();
        expect(await assembler.verify(() => undefined, signal)).toEqual([]);
      }
      expect(await assembler.seal()).toBe(Buffer.from(sha256(expected)).toString('hex'));
      expect(readFileSync(path).equals(expected)).toBe(true);
      await close();
    }),
    { numRuns: 40 },
  );
});

/** What the addon has as the checksum of the bytes. */
async function sumOf(bytes: Uint8Array): Promise<Uint8Array> {
  const { pieces } = await kernels.sha256Step({ bytes, pieces: [bytes.length], sums: [true] });
  return pieces[0] ?? new Uint8Array(0);
}

// Goal: reading back while the file grows changes nothing of what is found in the end. Method: a part
// of the extents at a time, read ahead after each; a byte that is changed before it is read.
test('blocks that were read ahead are not read again, and are checked all the same', async () => {
  await fc.assert(
    fc.property(anyOutput, fc.nat(), fc.boolean(), async (made, at, hasSums) => {
      const path = mkdtempSync(join(scratch, 'out-'));
      const directory = await openOutputDirectory(path, kernels);
      const { output, extents, expected } = made;
      const assembler = await Assembler.open(output, false, { directory, sha256 });
      const hit = (at % extents.length) as OutputExtentIndex;
      for (const [extent, bytes] of extents.entries()) {
        const stored = extent === hit ? bytes.map((byte) => byte ^ 1) : bytes;
        const sum = hasSums ? await sumOf(bytes) : undefined;
        await assembler.write(extent, stored, sha256(bytes), { sum });
        await assembler.readAhead(signal);
        await assembler.commit();
        await assembler.readAhead(signal);
      }
      const reported: number[] = [];
      const lost = await assembler.verify((bytes) => reported.push(bytes), signal);
      expect(lost).toEqual([hit]);
      // The first is what had been read; the padding behind the last extent may stand there already.
      expect(reported).toEqual([expected.length]);
      const right = sha256(extents[hit] ?? new Uint8Array(0));
      await assembler.write(hit, extents[hit] ?? new Uint8Array(0), right);
      await assembler.commit();
      await assembler.readAhead(signal);
      // What was read and is written again is read again.
      await assembler.write(hit, Buffer.alloc(extents[hit]?.length ?? 0, 0x5a), right);
      await assembler.commit();
      const isSame = extents[hit]?.every((byte) => byte === 0x5a) === true;
      expect(await assembler.verify(() => undefined, signal)).toEqual(isSame ? [] : [hit]);
      await assembler.close();
      await directory.close();
    }),
    { numRuns: 20 },
  );
});

// Goal: what is put right is looked at too, so that a disk which keeps nothing cannot be sealed.
test('padding that cannot be written to disk is an error', async () => {
  const made = makeOutput(new Uint8Array(64), [[0, new Uint8Array(500).fill(7)]], 12);
  let isDeaf = false;
  const { assembler, path, close } = await assemble(made, (file) => {
    const write = file.write.bind(file);
    file.write = (offset, bytes) => (isDeaf ? Promise.resolve() : write(offset, bytes));
  });
  const bytes = Buffer.from(made.expected);
  bytes[570] = 1;
  writeFileSync(`${path}.part`, bytes);
  isDeaf = true;
  await expect(assembler.verify(() => undefined, signal)).rejects.toMatchObject({
    kind: outputFaults.keepsFailing,
    detail: { byte: 564 },
  });
  await close();
});

test('a sealed file that was changed is a fault, and so is a shorter one', async () => {
  const made = makeOutput(new Uint8Array(64), [[0, new Uint8Array(500).fill(7)]], 0);
  const { assembler, path, close } = await assemble(made);
  await assembler.verify(() => undefined, signal);
  await assembler.seal();
  const bytes = Buffer.from(made.expected);
  bytes[100] = 1;
  writeFileSync(path, bytes);
  await expect(assembler.verify(() => undefined, signal)).rejects.toMatchObject({
    kind: outputFaults.changedSince,
    detail: { byte: 64 },
  });
  writeFileSync(path, bytes.subarray(0, 300));
  await expect(assembler.verify(() => undefined, signal)).rejects.toMatchObject({
    kind: { code: 'QD-6104' },
  });
  await expect(
    assembler.verify(() => undefined, AbortSignal.abort(new Error('enough'))),
  ).rejects.toThrow('enough');
  await close();
});

test('blocks from different kernels are recomputed, and a file sealed with them is not reused', async () => {
  const extents = [Uint8Array.of(1, 2, 3), Uint8Array.of(4, 5)];
  const { output } = makeOutput(
    Uint8Array.of(9),
    extents.map((bytes) => [0, bytes] as const),
    0,
  );
  const directory = await openOutputDirectory(mkdtempSync(join(scratch, 'out-')), kernels);
  const notices: string[] = [];
  const ports = { directory, sha256, onNotice: (text: string) => notices.push(text) };
  const open = (arithmetic?: string): Promise<Assembler> => {
    const named = arithmetic === undefined ? output : { ...output, arithmetic };
    return Assembler.open(named, false, ports);
  };
  const write = async (assembler: Assembler): Promise<void> => {
    for (const [extent, bytes] of outputExtents(extents).entries()) {
      await assembler.write(extent, bytes, sha256(bytes));
    }
    await assembler.commit();
  };
  const first = await open('ab'.repeat(32));
  await write(first);
  await first.close();
  for (const [arithmetic, stored] of [
    ['ab'.repeat(32), 2],
    ['cd'.repeat(32), 0],
  ] as const) {
    notices.length = 0;
    const assembler = await open(arithmetic);
    expect([assembler.storedExtents().length, notices.length]).toEqual([
      stored,
      stored === 0 ? 1 : 0,
    ]);
    await write(assembler);
    await assembler.close();
  }
  const last = await open('cd'.repeat(32));
  expect(await last.verify(() => undefined, signal)).toEqual([]);
  await last.seal();
  await last.close();
  await expect(open('ab'.repeat(32))).rejects.toThrow(/QD-6001.*written by a version/);
  await (await open('cd'.repeat(32))).close();
  await directory.close();
});

test('a later run recomputes only the invalidated extents', async () => {
  const parts = [7, 8, 9].map((byte) => [0, new Uint8Array(50).fill(byte)] as const);
  const made = makeOutput(Uint8Array.of(1), parts, 0);
  const { assembler, path, close } = await assemble(made);
  await assembler.invalidate([1 as OutputExtentIndex]);
  // This one decides by itself when it makes the extent again.
  expect(assembler.storedExtents()).toEqual([0, 1, 2]);
  await close();
  const directory = await openOutputDirectory(dirname(path), kernels);
  const ports = { directory, sha256 };
  const next = await Assembler.open(made.output, false, ports);
  expect(next.storedExtents()).toEqual([0, 2]);
  await next.write(1 as OutputExtentIndex, new Uint8Array(50).fill(8), sha256(Uint8Array.of(8)));
  await next.commit();
  await next.close();
  const last = await Assembler.open(made.output, false, ports);
  expect(last.storedExtents().sort()).toEqual([0, 1, 2]);
  await last.close();
  await directory.close();
});

test('closing waits for an invalidation that is still being committed', async () => {
  const parts = [7, 8].map((byte) => [0, new Uint8Array(50).fill(byte)] as const);
  const made = makeOutput(Uint8Array.of(1), parts, 0);
  const { assembler, path, close } = await assemble(made);
  await Promise.all([assembler.invalidate([1 as OutputExtentIndex]), close()]);
  const directory = await openOutputDirectory(dirname(path), kernels);
  const next = await Assembler.open(made.output, false, { directory, sha256 });
  expect(next.storedExtents()).toEqual([0]);
  await next.close();
  await directory.close();
});
