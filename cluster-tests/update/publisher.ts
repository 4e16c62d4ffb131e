/** A publisher with a hub on loopback, a data directory and a working directory. */

import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { readLock } from '../../daemon/core/release/read-lock.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { LOCK_FILE, type PureLock } from '../../proto/formats/lockfile.ts';
import { root } from '../support/built.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import { connectQuantd, makeScratch, parseEvents, type Run, runQuantd } from '../support/quantd.ts';

// A real model takes minutes.
const RUN_MS_MAX = 1_800_000;

export const SOURCE = 'test-org/tiny';
/** A calibration and a score that take a tiny model a moment. */
export const QUICK = ['--chunks', '4', '--ctx', '64', '--score-chunks', '1'];

/** A template whose default system prompt is `prompt`. */
export function templateWith(prompt: string): string {
  return `{{ bos_token }}system: ${prompt}\n{% for message in messages %}{{ message.role }}: {{ message.content }}{{ eos_token }}\n{% endfor %}{% if add_generation_prompt %}assistant: {% endif %}`;
}

export function readFiles(directory: string): Record<string, Uint8Array> {
  const files = readdirSync(directory, { withFileTypes: true }).filter((entry) => entry.isFile());
  return Object.fromEntries(files.map(({ name }) => [name, readFileSync(join(directory, name))]));
}

export const tinyFiles = (): Record<string, Uint8Array | string> => ({
  ...readFiles(join(root, 'fixtures/tiny-gemma4')),
  'chat_template.jinja': templateWith('Be brief.'),
});

/** The file of the source in which a weight differs. */
export function withOtherWeights(): Record<string, Uint8Array> {
  const file = 'model-00001-of-00002.safetensors';
  const bytes = readFileSync(join(root, 'fixtures/tiny-gemma4', file));
  bytes.writeUInt8(bytes.readUInt8(bytes.length - 2) ^ 64, bytes.length - 2);
  return { [file]: bytes };
}

export function findEvents<Type extends RunEvent['type']>(
  events: readonly RunEvent[],
  type: Type,
): EventOf<Type>[] {
  return events.filter((event): event is EventOf<Type> => event.type === type);
}

/** The digests of all tensors, by file. */
export function tensorsOf({ outputs }: PureLock): Record<string, unknown> {
  return Object.fromEntries(outputs.map(({ file, tensors }) => [file, tensors]));
}

export function digestsOf({ outputs }: PureLock): Record<string, string> {
  return Object.fromEntries(outputs.map(({ file, sha256 }) => [file, sha256]));
}

export class Publisher {
  readonly hub: LoopbackHub;
  readonly path: string;
  readonly data: string;
  readonly #cleanups: (() => Promise<void>)[];

  private constructor(hub: LoopbackHub, path: string, cleanups: (() => Promise<void>)[]) {
    this.hub = hub;
    this.path = path;
    this.data = join(path, 'data');
    this.#cleanups = cleanups;
  }

  /** @param keepsDaemon false if each command is to have a daemon of its own, which a test may kill */
  static async start(keepsDaemon = true): Promise<Publisher> {
    const scratch = await makeScratch('update');
    const hub = await startHub();
    hub.habits.offersXet = true;
    writeFileSync(join(scratch.path, 'token'), TOKEN);
    const daemon = keepsDaemon ? await connectQuantd(join(scratch.path, 'data')) : undefined;
    const cleanups = [async () => await daemon?.close(), () => hub.close(), scratch.remove];
    return new Publisher(hub, scratch.path, cleanups);
  }

  async close(): Promise<void> {
    for (const cleanup of this.#cleanups) await cleanup();
  }

  get hubOptions(): string[] {
    return ['--hub-url', this.hub.url, '--hub-token-file', join(this.path, 'token')];
  }

  /** A directory that is made if necessary. */
  at(name: string): string {
    mkdirSync(join(this.path, name), { recursive: true });
    return join(this.path, name);
  }

  /** Commits the source with these files changed. */
  serve(changes: Record<string, Uint8Array | string> = {}, name = SOURCE): void {
    this.hub.serve(memoryRepository({ ...tinyFiles(), ...changes }, { name }));
  }

  type(args: readonly string[], data = this.data): Promise<Run> {
    return runQuantd([...args, ...this.hubOptions], { data, timeoutMs: RUN_MS_MAX });
  }

  /** @param ending `done`, or the code of a fault */
  async run(args: readonly string[], ending = 'done', data = this.data): Promise<RunEvent[]> {
    const result = await this.type([...args, '--json'], data);
    const events = parseEvents(result) as unknown as RunEvent[];
    const last = events.at(-1);
    const faults = events.filter(({ type }) => type === 'fault' || type === 'finding');
    const shown = `${JSON.stringify(faults)} ${result.stderr}`;
    expect(last?.type === 'fault' ? last.code : last?.type, shown).toBe(ending);
    return events;
  }

  files(repository: string): Map<string, Uint8Array> {
    return this.hub.uploads.repositories.get(repository)?.files ?? new Map();
  }

  card(repository: string): string {
    return new TextDecoder().decode(this.files(repository).get('README.md'));
  }

  lock(repository: string): PureLock {
    return readLock(this.files(repository).get(LOCK_FILE) ?? new Uint8Array()).lock;
  }

  /** All bytes that have gone to the storage, through LFS or Xet. */
  get uploadedBytes(): number {
    return this.hub.uploads.puts.reduce((sum, bytes) => sum + bytes, this.hub.xet.uploadedBytes);
  }

  get lastTitle(): string | undefined {
    return this.hub.uploads.commits.at(-1)?.title;
  }
}
