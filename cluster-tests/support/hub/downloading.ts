/** A repository on a loopback hub and a store for its files, for the tests of a source on a hub. Waits pass at once. */

import { createHash } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach } from 'vitest';
import { writeListings } from '../../../daemon/adapters/hub/earlier-downloads.ts';
import { openHubSource } from '../../../daemon/adapters/hub/hub-source.ts';
import { HubStore } from '../../../daemon/adapters/hub/hub-store.ts';
import { HubTransport, parseHubUrl } from '../../../daemon/adapters/hub/hub-transport.ts';
import { openHubRepository } from '../../../daemon/adapters/hub/open-repository.ts';
import type { Source } from '../../../daemon/ports/index.ts';
import { FaultError } from '../../../proto/fault.ts';
import { parseHubName } from '../../../proto/hub-name.ts';
import { hashPieces } from './hash-pieces.ts';
import { type LoopbackHub, startHub } from './loopback-hub.ts';
import { memoryRepository } from './repository.ts';

export const MIB = 1 << 20;
export const BIG = 'model-00001-of-00002.safetensors';
export const SMALL = 'model-00002-of-00002.safetensors';
export const BIG_BYTES = 3 * MIB + 777;
export const TOTAL = BIG_BYTES + MIB + 1;
// A name that an address cannot hold as it is, in the one folder that belongs to a checkpoint.
export const TEMPLATE = 'additional_chat_templates/a tool?#.jinja';
export const CONFIG = '{"model_type":"none"}';

export function pattern(bytes: number, seed: number): Uint8Array {
  const content = new Uint8Array(bytes);
  for (let at = 0, state = seed; at < bytes; at++) {
    state = (Math.imul(state, 1103515245) + 12345) >>> 0;
    content[at] = state >>> 24;
  }
  return content;
}

// A fragment and a bit, several fragments: every kind of border.
export const contents = {
  '.gitattributes': '*.safetensors filter=lfs',
  'config.json': CONFIG,
  [TEMPLATE]: '{{ messages }}',
  [BIG]: pattern(BIG_BYTES, 1),
  [SMALL]: pattern(MIB + 1, 2),
};
export const repository = memoryRepository(contents);

export let directory: string;
export let hub: LoopbackHub;
export let waits: number[];
export const opened: Source[] = [];

/** Registers the hooks that give each test its own folder and hub. */
export function setUpDownloading(): void {
  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'quantd-hub-'));
    hub = await startHub(repository);
    waits = [];
  });
  afterEach(async () => {
    for (const source of opened.splice(0)) await source.close();
    await hub.close();
    rmSync(directory, { recursive: true });
  });
}

interface ReleaseOptions {
  readonly name?: string;
  readonly token?: string;
  readonly keep?: boolean;
  readonly signal?: AbortSignal;
}

const hashFile = async (path: string): Promise<Uint8Array> =>
  createHash('sha256').update(readFileSync(path)).digest();

export function transportFor(name: string, token?: string): HubTransport {
  return new HubTransport({
    url: parseHubUrl(hub.url, token !== undefined),
    repository: name,
    ...(token === undefined ? {} : { token }),
    wait: async (milliseconds) => {
      waits.push(milliseconds);
    },
  });
}

export async function open(options: ReleaseOptions = {}): Promise<Source> {
  const name = parseHubName(options.name ?? repository.name);
  if (name === undefined) throw new Error('no name');
  const transport = transportFor(name.repository, options.token);
  const found = await openHubRepository(transport, name, options.signal);
  const store = await HubStore.open(join(directory, 'org--name', found.commit), hashFile);
  await writeListings(store.directory, found, []);
  const source = await openHubSource(found, store, {
    name,
    hashFile,
    hashPieces,
    keep: options.keep ?? true,
  });
  opened.push(source);
  return source;
}

export async function fetchAll(source: Source, files = [BIG, SMALL]): Promise<number> {
  let bytes = 0;
  const count = (part: number): void => {
    bytes += part;
  };
  await source.remote?.fetch(files, count, new AbortController().signal);
  return bytes;
}

export async function whole(source: Source, file: keyof typeof contents): Promise<Buffer> {
  const { bytes = 0 } = (await source.list()).find((entry) => entry.file === file) ?? {};
  const into = Buffer.alloc(bytes);
  await source.read(String(file), 0, into);
  return into;
}

export async function faultOf(work: Promise<unknown>): Promise<string> {
  try {
    await work;
  } catch (error) {
    if (error instanceof FaultError) return error.message;
    throw error;
  }
  return 'no fault';
}

/** Files that stand under their final name. */
export const named = (): string[] => {
  const files = join(directory, 'org--name', repository.commit, 'files');
  return existsSync(files) ? readdirSync(files).sort() : [];
};
