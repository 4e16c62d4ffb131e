/** Goal: a state is there for whoever asks a little too early, and until the last lease lets go of it. */

import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import type { Clock, FragmentStore } from '../../ports/index.ts';
import { BlobStore } from './blob-store.ts';

const sha256 = (bytes: Uint8Array): Uint8Array => createHash('sha256').update(bytes).digest();

class Memory implements FragmentStore {
  readonly list = async () => new Map<string, number>();
  readonly pin = () => () => undefined;
  readonly watch = () => async () => undefined;
  readonly isPinned = () => false;
  readonly kept = new Map<string, Uint8Array>();

  get bytes(): number {
    return [...this.kept.values()].reduce((sum, { length }) => sum + length, 0);
  }

  async read(run: string, key: string, into: Uint8Array): Promise<boolean> {
    return this.readPart(run, key, 0, into);
  }

  async readPart(_: string, key: string, offset: number, into: Uint8Array): Promise<boolean> {
    const found = this.kept.get(key);
    if (found === undefined) return false;
    into.set(found.subarray(offset, offset + into.length));
    return true;
  }

  path(run: string, key: string): string {
    return `${run}/${key}`;
  }

  async put(_: string, key: string, bytes: Uint8Array): Promise<void> {
    this.kept.set(key, bytes);
  }

  async remove(_: string, key: string): Promise<void> {
    this.kept.delete(key);
  }

  async drop(): Promise<void> {
    this.kept.clear();
  }
}

/** Time passes when the test says so. */
class Hands implements Clock {
  readonly due = new Set<() => void>();

  now(): number {
    return 0;
  }

  after(_: number, work: () => void): () => void {
    this.due.add(work);
    return () => this.due.delete(work);
  }

  ring(): void {
    for (const work of [...this.due]) work();
  }
}

const state = (chunk: number, bytes = 4) =>
  ({ kind: 'state', run: 'run', boundary: 2, chunk, bytes }) as const;

test('a request for a blob that is not ready waits for a limited time', async () => {
  const clock = new Hands();
  const states = new BlobStore({ store: new Memory(), clock, sha256 });
  const early = states.read(state(7), 1, 2);
  await states.keep(state(7), Uint8Array.of(1, 2, 3, 4));
  expect(await early).toEqual(Uint8Array.of(2, 3));
  const never = states.read(state(8), 1, 2);
  clock.ring();
  expect(await never).toBeUndefined();
  expect(clock.due.size).toBe(0);
  const longer = states.read(state(7, 5), 1, 2);
  clock.ring();
  expect(await longer).toBeUndefined();
});

test('blobs go to the disk only when their share of the memory is full', async () => {
  const store = new Memory();
  const states = new BlobStore({ store, clock: new Hands(), sha256, memoryBytes: 32 * 6 });
  const bytes = Uint8Array.of(1, 2, 3, 4);
  for (const chunk of [7, 8]) await states.keep(state(chunk), bytes);
  bytes.fill(0);
  expect([store.bytes, await states.read(state(7), 1, 2)]).toEqual([4, Uint8Array.of(2, 3)]);
  await states.release(state(7));
  await states.keep(state(9), bytes);
  expect(store.bytes).toBe(4);
});

test('a state produced by two leases is kept until both are released', async () => {
  const store = new Memory();
  const states = new BlobStore({ store, clock: new Hands(), sha256 });
  for (const _ of [1, 2]) await states.keep(state(7), Uint8Array.of(1, 2, 3, 4));
  await states.keep(state(8), Uint8Array.of(5, 6, 7, 8));
  await states.release(state(7));
  expect(store.bytes).toBe(8);
  await states.release(state(7));
  expect(store.bytes).toBe(4);
  await states.release(state(8));
  expect(store.bytes).toBe(0);
});
