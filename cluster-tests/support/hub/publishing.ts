/** A release folder and a loopback hub, for the tests of the role that publishes. */

import { createHash } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect } from 'vitest';
import { openFolderFiles } from '../../../daemon/adapters/disk/folder-files.ts';
import { openReleaseFolder } from '../../../daemon/adapters/disk/release-folder.ts';
import { openPublishTarget } from '../../../daemon/adapters/hub/hub-publish.ts';
import { type Addon, loadKernels } from '../../../daemon/adapters/native/kernels.ts';
import { findPictures } from '../../../daemon/adapters/text/card-pictures.ts';
import { parseYaml } from '../../../daemon/adapters/text/yaml.ts';
import { joinCard, sectionDigest, splitCard } from '../../../daemon/core/release/card/card-text.ts';
import { encodeLock } from '../../../daemon/core/release/lock.ts';
import { publish } from '../../../daemon/roles/publish/publish.ts';
import type { RunEvent } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import { sha256 } from '../../simulator/sha256.ts';
import { addonPath } from '../built.ts';
import { makeSmallRelease } from '../small-release.ts';
import { type LoopbackHub, startHub, TOKEN } from './loopback-hub.ts';
import { memoryRepository } from './repository.ts';

export const REPOSITORY = 'my-org/tiny-GGUF';
const SECTION = 'The table of files.';
export const CARD = joinCard({
  ...splitCard(`---
base_model: google/gemma-4-26B-A4B-it
license: apache-2.0
pipeline_tag: text-generation
tags: [gguf]
---
# tiny-GGUF
`),
  section: SECTION,
});

let kernels: Addon;
export let folder: string;
export let hub: LoopbackHub;

/** Registers the hooks that give each test its own folder and hub. */
export function setUpPublishing(): void {
  beforeAll(() => {
    kernels = loadKernels({ addonPath, threads: 1 });
  });
  afterAll(() => kernels.close());
  beforeEach(async () => {
    folder = mkdtempSync(join(tmpdir(), 'quantd-publish-'));
    hub = await startHub();
  });
  afterEach(async () => {
    await hub.close();
    rmSync(folder, { recursive: true });
  });
}

export const big = Buffer.alloc(2_500_000, 'parts of a mebibyte ');
export const files: Record<string, Buffer> = {
  '.gitattributes': Buffer.from('*.gguf filter=lfs diff=lfs merge=lfs -text\n'),
  'calibration/text.txt': Buffer.from('text'),
  empty: Buffer.alloc(0),
  'tiny-Q4_K_M.gguf': Buffer.alloc(100_000, 'small'),
  'tiny-Q8_0.gguf': big,
};

export function sumsOf(contents: Readonly<Record<string, Buffer>>): string {
  const lines = Object.entries(contents).map(([file, content]) => {
    return `${createHash('sha256').update(content).digest('hex')}  ${file}\n`;
  });
  return lines.sort().join('');
}

/** The files, with a card and the documents of a release. */
export function releaseOf(
  contents: Readonly<Record<string, Buffer>>,
  inputs: Partial<PureLock> = {},
): Record<string, Buffer> {
  const {
    lock: { imatrix, ...lock },
    run,
  } = makeSmallRelease().lock;
  const listed = Object.entries(contents).map(([file, content]) => {
    return {
      file,
      bytes: content.length,
      sha256: createHash('sha256').update(content).digest('hex'),
    };
  });
  const outputs = listed
    .filter(({ file }) => file.endsWith('.gguf'))
    .map((each) => ({
      ...each,
      ftype: 'Q8_0',
      bitsPerWeight: 8.5,
      header: each.sha256,
      tensors: [],
    }));
  const others = listed.filter(({ file }) => !file.endsWith('.gguf'));
  const card = sectionDigest(SECTION, sha256);
  const text = encodeLock({
    lock: { ...lock, ...inputs, outputs, files: others, card },
    run: { ...run, files: [] },
  });
  return {
    ...contents,
    'README.md': Buffer.from(CARD),
    SHA256SUMS: Buffer.from(sumsOf(contents)),
    'quantd.lock.json': Buffer.from(text),
    'quantd.lock.json.sig': Buffer.from('{}'),
  };
}

export function put(
  extra: Readonly<Record<string, Buffer | string>> = {},
  release = releaseOf(files),
): void {
  for (const [file, content] of Object.entries({
    ...release,
    '.quantd/journal': 'own',
    ...extra,
  })) {
    const path = join(folder, file);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
  }
}

/** A commit that somebody else makes. It creates the repository if necessary. */
export function commitByOthers(
  contents: Readonly<Record<string, Buffer | string>>,
  isPrivate = true,
): void {
  const made = hub.uploads.repositories.get(REPOSITORY) ?? { private: isPrivate, files: new Map() };
  for (const [file, content] of Object.entries(contents))
    made.files.set(file, Buffer.from(content));
  hub.uploads.repositories.set(REPOSITORY, made);
  const access = made.private ? 'private' : 'open';
  hub.serve(memoryRepository(Object.fromEntries(made.files), { name: REPOSITORY, access }));
}

type ReleaseOptions = Partial<Omit<PublishRequest, 'kind' | 'folder'>>;

export async function run(
  options: ReleaseOptions = {},
  onEvent = (_: RunEvent): void => undefined,
): Promise<RunEvent[]> {
  const events: RunEvent[] = [];
  const ports = {
    openRelease: (path: string) => openReleaseFolder(path, kernels),
    openPublishTarget: (repository: string, access: HubAccess) =>
      openPublishTarget(repository, access, join(folder, '.quantd/uploads')),
    sha256,
    openFolder: openFolderFiles,
    openOutputs: () => expect.unreachable(),
    findPictures: async (card: string, repository: string) => findPictures(card, repository),
    // As the daemon has it: the package is read when it is needed.
    parseYaml: async (text: string) => parseYaml(text),
    clock: { now: () => 0, after: () => () => undefined },
    network: () => undefined,
  };
  const request = {
    ...({
      kind: 'publish',
      folder,
      repository: REPOSITORY,
      confirmed: true,
      dryRun: false,
    } as const),
    private: false,
    hub: { url: hub.url, token: TOKEN },
    shareCalibration: true,
    ...options,
  };
  const report = (event: RunEvent): void => {
    events.push(event);
    onEvent(event);
  };
  await publish(request, ports, report, new AbortController().signal);
  return events;
}

export async function faultOf(...asked: Parameters<typeof run>): Promise<string> {
  try {
    await run(...asked);
  } catch (error) {
    if (error instanceof FaultError) return error.message;
    throw error;
  }
  return 'no fault';
}

export type EventOf<T extends RunEvent['type']> = Extract<RunEvent, { type: T }>;
export function only<T extends RunEvent['type']>(events: RunEvent[], type: T): EventOf<T> {
  const found = events.filter((event): event is EventOf<T> => event.type === type);
  expect(found).toHaveLength(1);
  return found[0] as EventOf<T>;
}

export const received = (): Record<string, Buffer> =>
  Object.fromEntries(
    [...(hub.uploads.repositories.get(REPOSITORY)?.files ?? [])].map(([file, content]) => [
      file,
      Buffer.from(content),
    ]),
  );
export const writes = (): string[] =>
  hub.asked
    .filter(({ method }) => /^(POST|PUT)$/.test(method))
    .filter(({ url }) => !url.includes('validate-yaml'))
    .map(({ method, url }) => `${method} ${url}`);
