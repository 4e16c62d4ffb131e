/**
 * Goal: a repository of a hub gives the files that its directory gives, fetched once, also after a
 * kill half-way; a release of it is published as it is.
 * Method: whole processes against the loopback hub, which counts what it serves.
 *
 * @module-tag long
 */

import { spawn } from 'node:child_process';
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LockFile } from '../../proto/formats/lockfile.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { startProxy } from '../support/hub/loopback-proxy.ts';
import { directoryRepository, memoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { makeSmallRelease } from '../support/small-release.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const CHECKPOINT = join(root, 'fixtures/tiny-gemma4');
const FIRST = 'model-00001-of-00002.safetensors';
const SECOND = 'model-00002-of-00002.safetensors';
const MIB = 1 << 20;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let commit: string;
const at = (name: string): string => join(scratch.path, name);

beforeAll(async () => {
  scratch = await makeScratch('hub-run');
  const repository = await directoryRepository(CHECKPOINT, {
    name: 'test-org/tiny',
    access: 'gated',
  });
  ({ commit } = repository);
  hub = await startHub(repository);
});
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

const args = (out: string): string[] => [
  ...['quantize', 'test-org/tiny', '--type', 'Q4_K_M,Q8_0', '--out', at(out)],
  ...['--hub-url', hub.url, '--json'],
];
const environment = { HF_TOKEN: TOKEN };

test('hub requests use the proxy set in the environment', async () => {
  const gguf = makeSmallRelease().files.get('Small-Q8_0.gguf') ?? '';
  const open = await startHub(memoryRepository({ 'small.gguf': gguf }, { name: 'test-org/open' }));
  const proxy = await startProxy({ 'hub.example': open.url });
  try {
    const inspect = ['inspect', 'test-org/open/small.gguf', '--hub-url', 'http://hub.example'];
    const environment = { HTTP_PROXY: proxy.url, HF_HOME: at('login') };
    expect((await mustRunQuantd(inspect, { environment })).stdout).toContain('gemma4');
    expect(proxy.asked.join()).toContain('http://hub.example/');
  } finally {
    await proxy.close();
    await open.close();
  }
});

/** Counts the fragments of an unfinished download that would not survive a crash. */
function countMissingFragments(data: string, file: string): number {
  const list = join(data, 'hub/test-org--tiny', commit, 'parts', `${file}.leaves`);
  const stored = readFileSync(list, 'utf8').match(/^\d+$/gm) ?? [];
  return Math.ceil(statSync(join(CHECKPOINT, file)).size / MIB) - stored.length;
}

const headerBytes = (file: string): number =>
  8 + readFileSync(join(CHECKPOINT, file)).readUInt32LE(0);

test('a run killed while downloading resumes, and matches a run on a local copy', async () => {
  const data = at('data');
  const stalled = new Promise<void>((resolve) => {
    const reached = (): Promise<void> => {
      resolve();
      return new Promise(() => undefined);
    };
    // The requests arrive in any order, and all are longer than this.
    const trouble = { kind: 'stall', afterBytes: MIB / 2, reached } as const;
    hub.rule({ at: 'storage', path: SECOND, sparesHeader: true, trouble });
  });
  const child = spawn(process.execPath, ['cli/quantd', ...args('outputs')], {
    cwd: root,
    env: { ...process.env, ...environment, QUANTD_DATA: data },
    stdio: 'ignore',
  });
  const ended = new Promise((resolve) => child.once('exit', resolve));
  await stalled;
  await expect.poll(() => countMissingFragments(data, FIRST), { timeout: 30_000 }).toBe(0);
  process.kill(Number(readFileSync(join(data, 'lock'), 'utf8').split(' ')[0]), 'SIGKILL');
  // The command outlives its daemon, and waits until nothing is left of it.
  await ended;
  const servedAtKill = new Map(hub.served);
  const missing = new Map([FIRST, SECOND].map((file) => [file, countMissingFragments(data, file)]));
  expect(readdirSync(at('outputs')).filter((file) => file.endsWith('.gguf'))).toEqual([]);

  const events = parseEvents(await mustRunQuantd(args('outputs'), { data, environment }));
  expect(events).toContainEqual(
    expect.objectContaining({ type: 'repository', repository: 'test-org/tiny', hubUrl: hub.url }),
  );
  // Named after the repository, which no config knows of.
  // The repository as a folder of its name.
  cpSync(CHECKPOINT, at('tiny'), { recursive: true });
  const reference = ['--type', 'Q4_K_M,Q8_0', '--out', at('reference')];
  await mustRunQuantd(['quantize', at('tiny'), ...reference]);
  for (const file of ['tiny-Q4_K_M.gguf', 'tiny-Q8_0.gguf']) {
    const made = readFileSync(join(at('outputs'), file));
    expect(made.equals(readFileSync(join(at('reference'), file)))).toBe(true);
  }
  for (const [file, bytes] of hub.served) {
    const fragments = missing.get(file);
    const resumedBytes = bytes - (servedAtKill.get(file) ?? 0);
    if (fragments === undefined) expect(bytes).toBe(statSync(join(CHECKPOINT, file)).size);
    // If the daemon resumes the run first, the command's dry run downloads the header of each unfinished file again.
    // It also reads that header twice by itself, to compare the two.
    else
      expect(resumedBytes, file).toBeLessThanOrEqual((fragments + 1) * MIB + 2 * headerBytes(file));
  }
  // The next command finds the source in the cache, which quantd clean empties.
  const served = new Map(hub.served);
  await mustRunQuantd(args('again'), { data, environment });
  expect(hub.served).toEqual(served);
  await mustRunQuantd(['clean', '--yes'], { data });
  expect(existsSync(join(data, 'hub', 'test-org--tiny'))).toBe(false);
  expect(JSON.stringify(events)).not.toContain(TOKEN);
});

test('plan downloads only headers and small files, and stores nothing', async () => {
  const data = at('data-plan');
  const before = hub.served.get(SECOND) ?? 0;
  const more = ['--dry-run', '--calibration', 'default', '--chunks', '2'];
  const run = await mustRunQuantd([...args('none'), ...more], { data, environment });
  expect(parseEvents(run).at(-1)).toMatchObject({ type: 'done', outputs: 0 });
  // The first fragment, and its header once more.
  const headerBytes = 8 + readFileSync(join(CHECKPOINT, SECOND)).readUInt32LE();
  expect((hub.served.get(SECOND) ?? 0) - before).toBe(MIB + headerBytes);
  const estimate = parseEvents(run).find(({ type }) => type === 'estimate');
  // Two headers of a fragment each are here; how fast its matrices are cannot be known without any.
  const sizes = [FIRST, SECOND].map((file) => statSync(join(CHECKPOINT, file)).size);
  expect(estimate?.['downloadBytes']).toBe(sizes.reduce((sum, size) => sum + size - MIB, 0));
  expect(estimate).toMatchObject({ seconds: expect.any(Number) });
  expect(existsSync(join(data, 'hub', 'test-org--tiny'))).toBe(false);
});

test('a recipe is checked against a repository', async () => {
  const data = at('data-plan');
  writeFileSync(at('q8.toml'), 'recipe = 1\n[[output]]\nftype = "Q8_0"\n');
  const check = ['recipe', 'check', at('q8.toml'), '--source', 'test-org/tiny'];
  const run = await mustRunQuantd([...check, '--hub-url', hub.url, '--json'], {
    ...{ data, environment },
  });
  const { size } = statSync(join(at('reference'), 'tiny-Q8_0.gguf'));
  expect(parseEvents(run)).toMatchObject([{ outputs: [{ planned: { bytes: size } }] }]);
  expect(existsSync(join(data, 'hub', 'test-org--tiny'))).toBe(false);
});

test('a release records its repository but not the token, and is published unchanged', async () => {
  const data = at('data-release');
  await mustRunQuantd(
    [
      ...['release', 'test-org/tiny', '--type', 'Q8_0', '--out', at('releases')],
      ...['--hub-url', hub.url],
    ],
    { data, environment },
  );
  const folder = join(at('releases'), 'tiny-GGUF');
  const lock = JSON.parse(readFileSync(join(folder, 'quantd.lock.json'), 'utf8')) as LockFile;
  expect(lock.lock.source).toMatchObject({ repository: 'test-org/tiny', commit });
  for (const where of [folder, data]) {
    for (const entry of readdirSync(where, { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue;
      expect(readFileSync(join(entry.parentPath, entry.name)).includes(TOKEN)).toBe(false);
    }
  }
  const published = await mustRunQuantd(
    ['publish', folder, '--repo', 'my-org/tiny-GGUF', '--yes', '--hub-url', hub.url],
    { data, environment },
  );
  expect(published.stdout).toMatch(/^publish {2}my-org\/tiny-GGUF on http.* \(new, private\) · /);
  expect(published.stdout).toMatch(/\nmy-org\/tiny-GGUF is private: http\S+\n$/);
  const inspected = await mustRunQuantd(
    ['inspect', 'my-org/tiny-GGUF/tiny-Q8_0.gguf', '--json', '--hub-url', hub.url],
    { data, environment },
  );
  expect(parseEvents(inspected)).toMatchObject([{ kind: 'gguf', file: 'tiny-Q8_0.gguf' }]);
  const sent = hub.uploads.repositories.get('my-org/tiny-GGUF')?.files ?? new Map();
  const there = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.parentPath.includes('.quantd'))
    .map((entry) => join(entry.parentPath, entry.name));
  expect(sent.delete('.quantd-published.json')).toBe(true);
  expect(sent.size).toBe(there.length);
  for (const [file, content] of sent) {
    const own = readFileSync(join(folder, file));
    if (file !== 'README.md') expect(own.equals(content)).toBe(true);
    else expect(String(content)).toBe(String(own).replaceAll('ORG/REPO', 'my-org/tiny-GGUF'));
  }
});

// Goal: a repository is read as its folder would be. Method: one that was uploaded without its index.
test('reads shards without an index from a hub, and refuses a single shard as SOURCE', async () => {
  const folder = at('no-index');
  cpSync(CHECKPOINT, folder, { recursive: true });
  rmSync(join(folder, 'model.safetensors.index.json'));
  writeFileSync(join(folder, 'LICENSE'), 'Do as you like.');
  const other = await startHub(await directoryRepository(folder, { name: 'test-org/shards' }));
  const data = at('data-shards');
  const release = (source: string): string[] => [
    ...['release', source, '--type', 'Q8_0', '--name', 'm', '--out', at('shards'), '--json'],
    ...['--hub-url', other.url],
  ];
  await mustRunQuantd(release('test-org/shards'), { data });
  // What only the end of the run needs is fetched first.
  const asked = [...other.served.keys()];
  expect(asked).toContain('LICENSE');
  expect(asked.indexOf('LICENSE')).toBeLessThan(asked.indexOf(FIRST));
  await mustRunQuantd(
    ['quantize', CHECKPOINT, '--type', 'Q8_0', '--name', 'm', '--out', at('plain')],
    {
      data,
    },
  );
  const made = readFileSync(join(at('shards'), 'm-GGUF/m-Q8_0.gguf'));
  expect(made.equals(readFileSync(join(at('plain'), 'm-Q8_0.gguf')))).toBe(true);
  const named = await runQuantd(release(`test-org/shards/${FIRST}`), { data });
  expect(parseEvents(named).at(-1)).toMatchObject({ code: 'QD-2232' });
  await other.close();
});
