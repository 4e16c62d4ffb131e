/**
 * Goal: quantd deletes and replaces only what it has made, in its data directory and in output folders.
 * Method: files with old dates and with names like quantd's own are scattered from a seed through every folder, also
 * through those that 0.9.0 has left. Then a daemon starts, runs, is cancelled, and cleans.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type Rng, rngOf } from '../simulator/rng.ts';
import { root } from '../support/built.ts';
import { startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';
import { sampleEvery } from '../support/soak.ts';

const SEED = Number(process.env['QUANTD_TEST_SEED'] ?? 1);
const SOURCE = join(root, 'fixtures/published/qwen3');
const TEXT = ['--calibration', 'default', '--ctx', '64'];
const LONG_AGO = new Date('2020-01-01');
const CACHES = ['hub', 'measurements', 'matrices', 'leaves', 'assignments'];
const FOLDERS = [...CACHES, 'outputs', 'placements', 'uploads', 'runs', 'log'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('foreign');
  hub = await startHub(await directoryRepository(SOURCE, { name: 'org/tiny' }));
});
afterAll(async () => {
  await hub.close();
  await scratch.remove();
});

function listFiles(folder: string): string[] {
  if (!existsSync(folder)) return [];
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
}

function listFolders(folder: string): string[] {
  const entries = readdirSync(folder, { recursive: true, withFileTypes: true });
  const inner = entries.filter((entry) => entry.isDirectory());
  return [folder, ...inner.map(({ parentPath, name }) => join(parentPath, name))];
}

function inventPaths(rng: Rng, folder: string): string[] {
  const digits = (count: number): string => Buffer.from(rng.bytes(count / 2)).toString('hex');
  const paths = [
    ...['notes.txt', 'film.part', 'weights-backup', 'old.tmp', '.quantd-notes.tmp', 'version.part'],
    ...['mine.gguf', 'mine.gguf.part', 'mine.gguf.next', '2024/lab.csv', 'x/film.part'],
    ...['.txt', '/oak.jpg', '/mine.gguf.part', '/.quantd/notes'].map((end) => digits(32) + end),
    `models--org--tiny/snapshots/${digits(40)}/config.json`,
    `org--tiny/${digits(40)}/files/model.safetensors`,
    `org--mine/${digits(40)}/parts/model.safetensors.part`,
  ];
  // A digest as the name of a file counts as quantd's only in a folder that has such a name too.
  return /[0-9a-f]{32}$/.test(folder) ? paths : [...paths, digits(32), digits(64)];
}

/** The bytes of other people's files, by path. */
class ForeignFiles {
  readonly #files = new Map<string, Buffer>();

  add(path: string, bytes: Uint8Array = Buffer.from('mine')): void {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, bytes, { flag: 'wx' });
    utimesSync(path, LONG_AGO, LONG_AGO);
    this.#files.set(path, Buffer.from(bytes));
  }

  scatter(rng: Rng, top: string): void {
    const isOwn = (folder: string) => listFiles(folder).some((path) => !this.has(path));
    const folders = listFolders(top).filter((folder) => dirname(folder) === top || isOwn(folder));
    for (const folder of folders) {
      const paths = inventPaths(rng, folder).map((name) => join(folder, name));
      for (const path of paths.filter((each) => rng.chance(0.5) && !existsSync(each)))
        this.add(path, rng.bytes(rng.skewed(1, 5000)));
    }
  }

  has(path: string): boolean {
    return this.#files.has(path);
  }

  listChanged(): string[] {
    const isIntact = (path: string, bytes: Buffer): boolean =>
      existsSync(path) &&
      bytes.equals(readFileSync(path)) &&
      statSync(path).mtimeMs === LONG_AGO.getTime();
    return [...this.#files].flatMap(([path, bytes]) =>
      isIntact(path, bytes) ? [] : relative(scratch.path, path),
    );
  }
}

async function findFault(args: readonly string[], data = at('data')) {
  return parseEvents(await runQuantd([...args, '--json'], { data })).at(-1);
}

test.each(
  sampleEvery(
    [
      { machine: 'new', isOld: true },
      { machine: 'nas', isOld: false },
      { machine: 'attic', isOld: true },
      { machine: 'studio', isOld: false },
    ],
    3,
  ),
)(
  'a daemon leaves scattered files alone, and cleans up its own: $machine',
  async ({ machine, isOld }) => {
    const [rng, foreign] = [rngOf(SEED + machine.length), new ForeignFiles()];
    const [data, out] = [at(machine), at(`${machine}-out`)];
    const archive = join(root, 'fixtures/released/0.9.0/data.tar.gz');
    if (machine !== 'new') execFileSync('tar', ['-xzf', archive, '-C', scratch.path, machine]);
    const listLeftovers = (): string[] =>
      CACHES.flatMap((name) => listFiles(join(data, name))).filter((path) => !foreign.has(path));
    expect(listLeftovers().length > 0).toBe(machine !== 'new');
    const finished = listFiles(join(data, 'outputs')).filter((path) => path.endsWith('.gguf'));
    for (const name of FOLDERS) mkdirSync(join(data, name), { recursive: true });
    mkdirSync(join(out, '.quantd'), { recursive: true });
    for (const top of [data, out]) foreign.scatter(rng, top);
    // A daemon that starts deletes what has been abandoned for a month.
    const aged = isOld ? [...listFiles(data), ...listFolders(data)] : [];
    for (const path of aged) utimesSync(path, LONG_AGO, LONG_AGO);

    const daemon = await connectQuantd(data);
    onTestFinished(() => daemon.close());
    const quantize = [
      'quantize',
      'org/tiny',
      '--hub-url',
      hub.url,
      ...TEXT,
      '--out',
      out,
      '--json',
    ];
    await mustRunQuantd([...quantize, '--type', 'Q4_K_M', '--chunks', '2'], { data });
    const cancelled = startRun([...quantize, '--type', 'Q3_K_M', '--best'], data);
    const accepted = await cancelled.until(({ type }) => type === 'accepted');
    await cancelled.until((event) => event.type === 'progress' && event.stage === 'measure');
    await daemon.client.stop(accepted.type === 'accepted' ? accepted.run : 0);
    await expect(cancelled.done).rejects.toThrow('QD-1301');
    for (const top of [data, out]) foreign.scatter(rng, top);
    expect(listLeftovers()).not.toEqual([]);
    await mustRunQuantd(['clean', '--all'], { data });

    expect(foreign.listChanged()).toEqual([]);
    expect(listLeftovers()).toEqual([]);
    expect(finished.filter((path) => !existsSync(path))).toEqual([]);
  },
);

test.each([
  'version',
  'name',
  'lock',
  'page',
  'cluster',
  'daemon.err',
  'runs/1.json',
  'log/000001.log',
])('a folder that has a file called %s is refused as a data directory', async (name) => {
  const [data, foreign] = [at('taken', name.replace('/', '-')), new ForeignFiles()];
  foreign.add(join(data, name));
  const fault = await findFault(['inspect', SOURCE], data);
  expect(fault).toMatchObject({ code: 'QD-6115', file: join(data, name) });
  expect(foreign.listChanged()).toEqual([]);
});

describe('in an output folder', () => {
  const FILE = 'qwen3-Q8_0.gguf';
  const quantize = (out: string): string[] => [
    'quantize',
    SOURCE,
    '--type',
    'Q8_0',
    '--out',
    at(out),
  ];
  const succeed = (...args: string[]) => mustRunQuantd(args, { data: at('data') });

  test("another program's part is replaced only with --overwrite", async () => {
    const foreign = new ForeignFiles();
    foreign.add(at('part', `${FILE}.part`));
    for (const flags of [['--dry-run'], []]) {
      const fault = await findFault([...quantize('part'), ...flags]);
      expect(fault).toMatchObject({ code: 'QD-6002', file: `${FILE}.part` });
    }
    expect(foreign.listChanged()).toEqual([]);
    await succeed(...quantize('part'), '--overwrite');
    expect(readdirSync(at('part')).sort()).toEqual(['.quantd', FILE]);
  });

  test('the journal of a finished file does not vouch for a part of the same name', async () => {
    await succeed(...quantize('beside'));
    const foreign = new ForeignFiles();
    foreign.add(at('beside', `${FILE}.part`));
    await succeed(...quantize('beside'));
    await succeed(...quantize('beside'), '--override-kv', 'general.author=str:me');
    const retouch = ['retouch', at('beside', FILE), '--in-place', '--name', 'other'];
    expect(await findFault(retouch)).toMatchObject({ code: 'QD-6002' });
    rmSync(at('beside', FILE));
    const again = [...quantize('beside'), '--override-kv', 'general.author=str:me'];
    expect(await findFault(again)).toMatchObject({ code: 'QD-6002', file: `${FILE}.part` });
    expect(foreign.listChanged()).toEqual([]);
  });

  test('--overwrite spares the names that only a new header would need', async () => {
    const foreign = new ForeignFiles();
    for (const end of ['.next', '.next.part']) foreign.add(at('next', FILE + end));
    await succeed(...quantize('next'));
    await succeed(...quantize('next'), '--overwrite');
    const renewed = [...quantize('next'), '--override-kv', 'general.author=str:me'];
    expect(await findFault(renewed)).toMatchObject({ code: 'QD-6002' });
    expect(foreign.listChanged()).toEqual([]);
  });

  test("another program's imatrix and its part stay, and the run's own gets another name", async () => {
    for (const name of ['qwen3-imatrix.gguf', 'qwen3-imatrix.gguf.part']) {
      const [out, foreign] = [at(`beside-${name}`), new ForeignFiles()];
      foreign.add(join(out, name));
      await succeed('quantize', SOURCE, '--type', 'Q4_0', ...TEXT, '--chunks', '1', '--out', out);
      expect(readdirSync(out)).toContainEqual(expect.stringMatching(/imatrix-[0-9a-f]{8}\.gguf$/));
      expect(foreign.listChanged()).toEqual([]);
    }
  });

  describe('a release', () => {
    const release = (out: string) => [
      'release',
      SOURCE,
      '--type',
      'Q8_0',
      '--no-score',
      '--out',
      at(out),
    ];

    test.each(['README.md', 'SHA256SUMS', '.gitattributes', 'attestations.ndjson'])(
      'is refused if its new folder has a %s',
      async (file) => {
        const foreign = new ForeignFiles();
        foreign.add(at(`has-${file}`, 'qwen3-GGUF', file));
        for (const flags of [['--dry-run'], []]) {
          expect(await findFault([...release(`has-${file}`), ...flags])).toMatchObject({
            code: 'QD-6002',
            file,
          });
        }
        expect(foreign.listChanged()).toEqual([]);
      },
    );

    test("is reproduced without replacing somebody's file with the attestation", async () => {
      await succeed(...release('attested'));
      const [folder, foreign] = [at('attested', 'qwen3-GGUF'), new ForeignFiles()];
      const reproduce = ['reproduce', folder, '--source', SOURCE, '--attest'];
      foreign.add(at('attested', 'notes.ndjson'));
      expect(await findFault([...reproduce, at('attested', 'notes.ndjson')])).toMatchObject({
        code: 'QD-6002',
      });
      for (const _ of [1, 2]) await succeed(...reproduce, at('attested', 'own.ndjson'));
      expect(foreign.listChanged()).toEqual([]);
      expect(readdirSync(at('attested')).sort()).toEqual([
        'notes.ndjson',
        'own.ndjson',
        'qwen3-GGUF',
      ]);
    });

    test('leaves other files where they are, and saves every edited file of its own', async () => {
      const [folder, foreign] = [at('edited', 'qwen3-GGUF'), new ForeignFiles()];
      for (const name of ['README.md.part', 'quality.svg', 'LICENSE', 'rebuilt.ndjson.part'])
        foreign.add(join(folder, name));
      foreign.add(join(folder, 'chats.txt'), readFileSync(join(root, 'fixtures/evaluation.txt')));
      const text = ['--calibration', join(folder, 'chats.txt'), '--ctx', '32', '--chunks', '1'];
      const command = [...release('edited').with(3, 'Q4_0'), ...text];
      await succeed(...command);
      await succeed(...command);
      expect(existsSync(`${folder}.private`)).toBe(false);
      for (const line of ['first', 'second']) {
        writeFileSync(join(folder, '.gitattributes'), line);
        await succeed(...command);
      }
      const copies = listFiles(`${folder}.private`).map((path) => readFileSync(path, 'utf8'));
      expect(copies.sort()).toEqual(['first', 'second']);
      expect(foreign.listChanged()).toEqual([]);
    });
  });
});
