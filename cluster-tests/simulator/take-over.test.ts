/**
 * Goal: under a new header an output has every block that it had, whenever the process dies.
 * Method: the real role over a fake disk. Each step of it is once the last, with and without a power cut,
 * and then the header may change again before the next run.
 */

import { describe, expect, test } from 'vitest';
import { outputId } from '../../daemon/core/ids/unit-id.ts';
import { draftExtents } from '../../daemon/core/plan/draft-output.ts';
import { type OutputExtentIndex, outputExtents } from '../../daemon/core/plan/extent-list.ts';
import { Assembler } from '../../daemon/roles/outputs/assembler.ts';
import type { PreviousFile } from '../../daemon/roles/outputs/find-previous.ts';
import { type TakenOver, takeOver } from '../../daemon/roles/outputs/reuse-blocks.ts';
import { FaultError } from '../../proto/fault.ts';
import { FakeDisk, unwatched } from './fakes/disk.ts';
import { type Made, names, outputWith, ROW_BYTES } from './headed-output.ts';
import { rngOf } from './rng.ts';
import { sha256 } from './sha256.ts';
import { Process, World } from './world.ts';

class Disk {
  readonly world: World = new World(rngOf(11), false);
  #stepsLeft = Number.POSITIVE_INFINITY;
  #process: Process | undefined;
  readonly disk: FakeDisk = new FakeDisk(
    this.world.rng,
    { ...unwatched, step: () => (this.#stepsLeft-- === 0 ? 'after' : undefined) },
    () => this.#process?.end(),
  );

  /** One life of a process; undefined where it died at its \`steps\`th step. */
  async live<Result>(
    work: (directory: ReturnType<FakeDisk['openFor']>) => Promise<Result>,
    steps: number = Number.POSITIVE_INFINITY,
  ): Promise<Result | undefined> {
    const process = new Process(this.world, 'nas');
    this.#process = process;
    this.#stepsLeft = steps;
    const directory = this.disk.openFor(process);
    let result: { value: Result } | { error: unknown } | undefined;
    void work(directory).then(
      (value) => {
        result = { value };
      },
      (error: unknown) => {
        result = { error };
      },
    );
    await this.world.run(() => result !== undefined || !process.isAlive);
    process.end();
    if (result !== undefined && 'error' in result) throw result.error;
    return result?.value;
  }

  /** What an earlier run has left: these runs, and where it has all of them perhaps its name. */
  async leave({ output, expected }: Made, extents: number, isSealed: boolean): Promise<void> {
    await this.live(async (directory) => {
      const assembler = await Assembler.open(output, false, { directory, sha256 });
      for (const [index, { offset, bytes }] of [...output.extents.entries()].slice(-extents)) {
        const content = expected.slice(offset, offset + bytes);
        await assembler.write(index, content, sha256(content));
      }
      await assembler.commit();
      if (isSealed) await assembler.seal();
      await assembler.close();
    });
  }

  /** @param former names in the same directory, or files in others */
  takeOver({ output }: Made, previous: readonly (string | PreviousFile)[], steps?: number) {
    return this.live(async (directory): Promise<{ taken: TakenOver | undefined }> => {
      const progress = { begin: () => undefined, add: () => undefined };
      const drain = new AbortController().signal;
      // Two extents at a time, so that there is something between them.
      const ports = { directory, sha256, progress, drain, batchBytes: 2 * ROW_BYTES };
      const formers = previous.map((file) => {
        return typeof file === 'string' ? { directory, file } : file;
      });
      return { taken: await takeOver(output, formers, ports) };
    }, steps);
  }

  /** The extents that an output begins with; none of them may be wrong. */
  async stored({ output }: Made): Promise<readonly OutputExtentIndex[] | undefined> {
    return await this.live(async (directory) => {
      const assembler = await Assembler.open(output, false, { directory, sha256 });
      const stored = assembler.storedExtents();
      const lost = await assembler.verify(() => undefined, new AbortController().signal);
      expect(lost.filter((extent) => stored.includes(extent))).toEqual([]);
      await assembler.close();
      return stored.toSorted((a, b) => a - b);
    });
  }
}

const old = outputWith('model.gguf', 'short');
const next = outputWith('model.gguf', 'a template of many more words than before');
const third = outputWith('model.gguf', 'short again', { order: names.toReversed() });
const renamed = outputWith('Model-9B.gguf', 'a template of yet other words');
const count = outputWith('', '').output.extents.length;

describe.each([
  ['a partial file', old, next, 7, false],
  ['a partial file with a different name', old, renamed, 7, false],
  ['a partial file whose header gets shorter', next, old, count, false],
  ['a finished file', old, next, count, true],
  ['a finished file with a different name', old, renamed, count, true],
] as const)('%s', (_, before, after, extents, isSealed) => {
  const last = [...after.output.extents.keys()].slice(-extents);

  test.each([
    [false, false],
    [true, false],
    [false, true],
    [true, true],
  ])(
    'is reused after a crash at any step (power cut: %s, header changes again: %s)',
    async (isCut, isThird) => {
      for (let steps = 0; ; steps++) {
        const disk = new Disk();
        await disk.leave(before, extents, isSealed);
        const ended = await disk.takeOver(after, [before.output.file], steps);
        if (isCut) disk.disk.cut();
        const { entries } = disk.disk.outputs;
        if (isSealed) {
          const there = Buffer.from(entries.get(before.output.file)?.bytes ?? []);
          const isOne = ({ expected }: Made): boolean => there.equals(expected);
          expect([before, after].some(isOne), `step ${steps}`).toBe(true);
        }
        if (isThird) {
          const wanted = { ...third.output, file: after.output.file };
          await disk.takeOver({ ...third, output: wanted }, [before.output.file]);
          const stored = await disk.stored({ ...third, output: wanted });
          expect(stored?.length, `step ${steps}`).toBe(extents);
        } else {
          await disk.takeOver(after, [before.output.file]);
          expect(await disk.stored(after), `step ${steps}`).toEqual(last);
        }
        // Nothing is left of the way there.
        const names = [...entries.keys(), ...disk.disk.journals.entries.keys()];
        expect(names.filter((name) => name.includes('.next'))).toEqual([]);
        if (ended === undefined) continue;
        expect(steps).toBeGreaterThan(10);
        return;
      }
    },
  );
});

test.each([false, true])(
  'a draft with the same header stays in place, after a crash at any step (power cut: %s)',
  async (isCut) => {
    const seed = sha256(Uint8Array.of(1));
    const { layout } = old.output;
    const spans = draftExtents(seed, [...old.output.extents]);
    const id = outputId(sha256, layout.header, layout.fileBytes, spans);
    const draft = { ...old, output: { ...old.output, extents: outputExtents(spans), id } };
    const final = { ...old, output: { ...old.output, draft: seed } };
    for (let steps = 0; ; steps++) {
      const disk = new Disk();
      await disk.leave(draft, 7, false);
      const part = disk.disk.outputs.entries.get('model.gguf.part');
      const ended = await disk.takeOver(final, [], steps);
      if (isCut) disk.disk.cut();
      await disk.takeOver(final, []);
      expect(await disk.stored(final), `step ${steps}`).toHaveLength(7);
      expect([...disk.disk.outputs.entries.values()]).toHaveLength(1);
      expect(disk.disk.outputs.entries.get('model.gguf.part')).toBe(part);
      if (ended === undefined) continue;
      expect(ended.taken).toMatchObject({ extents: 7, isWhole: false });
      expect(steps).toBeGreaterThan(2);
      return;
    }
  },
);

test('reusing blocks from another folder removes a partial file, but keeps a finished one', async () => {
  for (const isSealed of [false, true]) {
    const [disk, elsewhere] = [new Disk(), new Disk()];
    await elsewhere.leave(old, count, isSealed);
    const directory = elsewhere.disk.openFor(new Process(disk.world, 'nas'));
    const formers = [{ directory, file: 'model.gguf' }];
    const { taken } = (await disk.takeOver(renamed, formers)) ?? {};
    expect(taken).toMatchObject({
      from: 'model.gguf',
      extents: count,
    });
    expect(await disk.stored(renamed)).toHaveLength(count);
    expect([...elsewhere.disk.outputs.entries.keys()]).toEqual(isSealed ? ['model.gguf'] : []);
  }
});

test('blocks from different kernels are recomputed, and their finished file is kept', async () => {
  const theirs = { ...old, output: { ...old.output, arithmetic: 'cd'.repeat(32) } };
  const ours = { ...next, output: { ...next.output, arithmetic: 'ab'.repeat(32) } };
  for (const isSealed of [false, true]) {
    const disk = new Disk();
    await disk.leave(theirs, count, isSealed);
    const taken = await disk.takeOver(ours, []);
    if (!isSealed) {
      expect(taken).toMatchObject({ taken: { extents: 0, isWhole: false } });
      expect(await disk.stored(ours)).toEqual([]);
      continue;
    }
    expect(taken).toEqual({ taken: undefined });
    expect(disk.disk.outputs.entries.get('model.gguf')?.bytes).toEqual(old.expected);
  }
});

test('a file with a different kind of blocks is not reused, and still blocks the output', async () => {
  const disk = new Disk();
  await disk.leave(old, count, true);
  const other = outputWith('model.gguf', 'short', { kind: 'b' });
  expect(await disk.takeOver(other, [])).toEqual({ taken: undefined });
  await expect(disk.stored(other)).rejects.toThrow(FaultError);
  expect(await disk.takeOver(old, [])).toEqual({ taken: undefined });
  expect(disk.disk.outputs.entries.get('model.gguf')?.bytes).toEqual(old.expected);
});
