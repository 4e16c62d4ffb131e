/**
 * Goal: what a released version has left on people's disks continues with this one.
 * Method: the data of scripts/record-data.mjs is unpacked and used as its owner would: recipes, releases,
 * runs that were killed, a cluster with what it left on another machine, an invite.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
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
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { uncorrectedNotice } from '../../proto/corrections.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { LOCK_FILE, type LockedOutput, type LockFile } from '../../proto/formats/lockfile.ts';
import {
  REMOTE_OUTPUTS_FILE,
  type RemoteOutputsRecord,
} from '../../proto/formats/remote-outputs-record.ts';
import { DIGEST_BYTES } from '../../proto/peer/peer-messages.ts';
import { listGguf } from '../published/listing.ts';
import { sha256 } from '../simulator/sha256.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeNetwork, type TestNetwork, whyNoNamespaces } from '../support/network/namespaces.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';
import { CORRECTED_COMMANDS, interruptedCommand, writeCorrectedSources } from './corrected.ts';
import { interruptedBest, isSince, prunedRelease, TUNING } from './streams.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const SOURCE = join(root, 'fixtures', 'tiny-gemma4-e');
const versions = readdirSync(join(root, 'fixtures', 'released'));

// As the token names it.
const ADDRESS = '127.0.0.1:21861';
// Read next: daemon/core/plan/extent-journal.ts.
const JOURNAL_HEAD_BYTES = 48;
const JOURNAL_RECORD_BYTES = 40;

// What `verify` warns of and ends with 0 all the same.
const IS_ELSEWHERE = 'QD-6535';
const OTHER_VERSION = 'QD-6521';
const IS_REFINED = 'QD-6549';

type EventOf<Type extends RunEvent['type']> = Extract<RunEvent, { type: Type }>;

/** Puts sums that nobody has measured in the place of those that lie below `folder`. */
function alterSums(folder: string): void {
  const files = readdirSync(folder, { recursive: true, withFileTypes: true });
  // A killed daemon may leave a `.part`, which no later one reads.
  const whole = files.filter((entry) => entry.isFile() && !entry.name.endsWith('.part'));
  for (const { parentPath, name } of whole) {
    // A file begins with the digest of the rest, which is its name; it ends with a sum of 16 bytes.
    const bytes = readFileSync(join(parentPath, name));
    bytes[bytes.length - 8] = (bytes[bytes.length - 8] ?? 0) ^ 1;
    const digest = sha256(bytes.subarray(DIGEST_BYTES));
    bytes.set(digest);
    rmSync(join(parentPath, name));
    writeFileSync(join(parentPath, Buffer.from(digest).toString('hex')), bytes);
  }
}

/** Tensors by name with their digests: headers differ from version to version. */
async function tensorsOf(file: string): Promise<ReadonlyMap<string, string>> {
  const { tensors } = await listGguf(file);
  return new Map(tensors.map((tensor) => [tensor.name, tensor.sha256]));
}

function lockedTensors(output: LockedOutput | undefined): ReadonlyMap<string, string> {
  return new Map(output?.tensors.map(([name, , sha256]) => [name, sha256]));
}

// The first release, the last one with method 1 and a tuning, and the latest.
const usual = ['0.1.0', '0.6.0', ...versions.slice(-1)];

describe.each(sampleCases(versions, usual))('data written by %s', (version) => {
  const isBefore030 = !isSince(version, '0.3.0');
  const pruned = prunedRelease(version);
  const prunedSource = join(root, 'fixtures', pruned.fixture);
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  const at = (...names: string[]): string => join(scratch.path, ...names);
  beforeAll(async () => {
    scratch = await makeScratch('released');
    const archive = join(root, 'fixtures', 'released', version, 'data.tar.gz');
    execFileSync('tar', ['-xzf', archive, '-C', scratch.path]);
    writeCorrectedSources(join(root, 'fixtures'), scratch.path);
  });
  afterAll(async () => {
    await endDaemons();
    await scratch.remove();
  });

  /** Runs a command that must end with 0 where the data lies; the events of one type, by it. */
  async function run(machine: string, ...args: string[]) {
    const options = { data: at(machine), directory: scratch.path };
    const events = parseEvents(await mustRunQuantd([...args, '--json'], options));
    for (const event of events) expect(event).toMatchObject({ v: 1, type: expect.any(String) });
    return <Type extends RunEvent['type']>(type: Type): EventOf<Type>[] =>
      events.filter((event) => event['type'] === type) as unknown as EventOf<Type>[];
  }

  const lockOf = (release: string): LockFile =>
    JSON.parse(readFileSync(at('releases', release, LOCK_FILE), 'utf8')) as LockFile;
  const measured = '--recipe every-field.toml --calibration text.txt --name Measured'.split(' ');

  test.each(['every-field.toml', 'fewest-fields.toml'])('recipe %s is valid', async (file) => {
    await run('desk', 'recipe', 'check', file);
  });

  test('an interrupted output resumes from its journal', async () => {
    const journal = at('unfinished', '.quantd', 'Measured-one-bit.gguf.runs');
    const stored = (statSync(journal).size - JOURNAL_HEAD_BYTES) / JOURNAL_RECORD_BYTES;
    expect(stored).toBeGreaterThan(0);
    const events = await run('desk', 'quantize', SOURCE, ...measured, '--out', 'unfinished');
    const [plan] = events('plan');
    expect(events('done')).toMatchObject([{ unitsMade: (plan?.units ?? 0) - stored }]);
    const [output] = lockOf('Measured-GGUF').lock.outputs;
    expect(await tensorsOf(at('unfinished', output?.file ?? ''))).toEqual(lockedTensors(output));
  });

  test('an interrupted calibration resumes from its stored sums', async () => {
    const text = ['--calibration', 'text.txt', '--ctx', '64', '--chunks', '20'];
    const measure = async (machine: string, ...more: string[]): Promise<string | undefined> => {
      const out = at('matrices', machine);
      const args = ['imatrix', SOURCE, ...text, ...more, '--out', join(out, 'matrix.gguf')];
      const events = await run(machine, ...args);
      const { bytesDone, bytesTotal } = events('progress').at(-1) ?? {};
      expect(bytesDone).toBe(bytesTotal);
      return digestsOf(out).get('matrix.gguf');
    };
    // A daemon may still answer there.
    const filter = (path: string): boolean => !/(api\.sock|lock)$/.test(path);
    // 0.1.0 has both on one machine.
    const machine = existsSync(at('shelf')) ? 'shelf' : 'desk';
    cpSync(at(machine), at('altered'), { recursive: true, filter });
    alterSums(at('altered', 'measurements'));
    const matrix = await measure(machine);
    // Sums have signs since 0.3.0.
    expect(matrix).toBe(await measure('new', ...(isBefore030 ? ['--old-imatrix'] : [])));
    expect(matrix).not.toBe(await measure('altered'));
  });

  // 0.1.0 stores none.
  test.skipIf(version === '0.1.0')(
    'a finished imatrix is reused, and keeps its format',
    async () => {
      cpSync(at('nas', 'matrices'), at('upgraded', 'matrices'), { recursive: true });
      const args = ['release', SOURCE, ...measured, '--no-score', '--out', 'reused'];
      const events = await run('upgraded', ...args);
      expect(events('imatrix')).toMatchObject([{ measuredAt: expect.any(String) }]);
      const lock = at('reused', 'Measured-GGUF', LOCK_FILE);
      const { imatrix } = (JSON.parse(readFileSync(lock, 'utf8')) as LockFile).lock;
      expect(imatrix?.form).toBe(lockOf('Measured-GGUF').lock.imatrix?.form);
      const from = ['--source', SOURCE, '--calibration', 'text.txt'];
      const made = await run('upgraded', 'reproduce', lock, ...from);
      expect(made('reproduced')).toMatchObject([{ isSame: true }]);
    },
  );

  test.each([
    ['Measured-GGUF', SOURCE],
    ['Pruned-GGUF', prunedSource],
  ])(
    'release %s, which has an output on another machine, is verified and reproduced',
    async (release, source) => {
      const verified = await run('desk', 'verify', at('releases', release));
      expect(verified('finding').map(({ code }) => code)).toEqual([IS_ELSEWHERE, OTHER_VERSION]);
      expect(verified('verified')).toMatchObject([{ left: 1, faults: 0 }]);
      const lock = at('releases', release, LOCK_FILE);
      const isPrivate = lockOf(release).lock.calibration?.privateTexts !== undefined;
      const text = isPrivate ? ['--calibration', 'text.txt'] : [];
      const made = await run('desk', 'reproduce', lock, '--source', source, ...text);
      expect(made('reproduced')).toMatchObject([{ isSame: true, differences: 0 }]);
    },
  );

  // Mixes, refining and scores came with 0.3.0. Since 0.7.0 the record has only the best release.
  describe.skipIf(isBefore030 || isSince(version, '0.7.0'))(
    'a scored mix and its refined version',
    () => {
      const source = join(root, 'fixtures', 'published', 'qwen3');
      const release = (...names: string[]): string => at('releases', 'Mixed-GGUF', ...names);

      test('recipes of version 2 are read', async () => {
        await run('studio', 'recipe', 'check', 'fields-of-2.toml');
        await run('studio', 'recipe', 'check', release('recipe.toml'));
      });

      test('are verified, and reproduced with the same scores', async () => {
        // The archive leaves out the text that comes with quantd.
        const text = 'quantd-default-2.jsonl';
        cpSync(join(root, 'daemon', 'texts', text), release('calibration', text));
        const { lock } = lockOf('Mixed-GGUF');
        expect(lock).toMatchObject({ contracts: { refining: { version: 1 } } });
        const verified = await run('studio', 'verify', release(), '--source', source);
        expect(verified('finding').map(({ code }) => code)).toEqual([OTHER_VERSION, IS_REFINED]);
        const made = await run('studio', 'reproduce', release(LOCK_FILE), '--source', source);
        expect(made('reproduced')).toMatchObject([{ isSame: true, differences: 0 }]);
        expect(made('score')).toMatchObject(lock.outputs.map(({ score }) => ({ ...score })));
      });

      test('stored scores are reused', async () => {
        const { outputs } = lockOf('Mixed-GGUF').lock;
        const files = outputs.map(({ file }) => release(file));
        const score = async (machine: string) => {
          const events = await run(machine, 'score', source, ...files, '--chunks', '2');
          expect(events('score')).toMatchObject(outputs.map(({ score }) => ({ ...score })));
          return events('progress').map(({ stage }) => stage);
        };
        expect(await score('studio')).not.toContain('score');
        expect(await score('new-studio')).toContain('score');
      });
    },
  );

  // `--best` and method 2 came with 0.4.0.
  describe.skipIf(!isSince(version, '0.4.0'))('--best files and corrected results', () => {
    const noticesOf = (events: Awaited<ReturnType<typeof run>>): string[] =>
      events('notice').map(({ text }) => text);

    const corrected = CORRECTED_COMMANDS[version] ?? [];

    test('a --best release is reproduced', async () => {
      const text = 'quantd-default-2.jsonl';
      cpSync(join(root, 'daemon', 'texts', text), at('releases', 'Best-GGUF', 'calibration', text));
      const source = join(root, 'fixtures', 'published', 'qwen3');
      const lock = at('releases', 'Best-GGUF', LOCK_FILE);
      const made = await run('studio', 'reproduce', lock, '--source', source);
      expect(made('reproduced')).toMatchObject([{ isSame: true, differences: 0 }]);
    });

    test.each(corrected)(
      'repeating a command keeps its files despite $correction, until --overwrite',
      async ({ args, correction, refusal }) => {
        const command = [...args, '--out', 'finished'];
        const before = digestsOf(at('finished'));
        expect(noticesOf(await run('desk', ...command))).toContain(uncorrectedNotice(correction));
        expect(digestsOf(at('finished'))).toEqual(before);
        cpSync(at('finished'), at(correction), { recursive: true });
        const overwrite = [...args, '--out', correction, '--overwrite'];
        if (refusal !== undefined) {
          const { stderr } = await runQuantd(overwrite, {
            data: at('desk'),
            directory: scratch.path,
          });
          expect(stderr).toContain(refusal);
          expect(digestsOf(at(correction))).toEqual(before);
          return;
        }
        await run('desk', ...overwrite);
        const remade = digestsOf(at(correction));
        expect(remade).not.toEqual(before);
        const again = await run('desk', ...args, '--out', correction);
        expect(noticesOf(again)).not.toContain(uncorrectedNotice(correction));
        expect(digestsOf(at(correction))).toEqual(remade);
      },
    );

    test('a --solo run that was killed before its first output keeps its results', async () => {
      // Such a run leaves no run record. 0.4.0 has written its imatrix, and later versions their outputs' record.
      const [folder, ...files] =
        version === '0.4.0'
          ? (['finished', 'latent-imatrix.gguf', '.quantd/latent-imatrix.gguf.runs'] as const)
          : (['begun', '.quantd/outputs.json'] as const);
      for (const file of files) cpSync(at(folder, file), at('solo', file));
      await run('new-solo', ...interruptedCommand(version), '--out', 'solo', '--solo');
      const resumed = [...digestsOf(at('solo'))];
      expect(resumed.some(([file]) => file.endsWith('_MIX.gguf'))).toBe(true);
      expect([...digestsOf(at('finished'))]).toEqual(expect.arrayContaining(resumed));
    });

    test('attach prints the summary of a finished --best run', async () => {
      const number = isSince(version, '0.7.0') ? '1' : '2';
      const printed = await mustRunQuantd(['attach', number], { data: at('studio') });
      expect(printed.stdout).toMatch(/^use +Q2_K_MIXR/m);
    });

    test('a run that was killed while calibrating keeps its results', async () => {
      const record = at('cellar', 'runs', '1.json');
      writeFileSync(record, readFileSync(record, 'utf8').replaceAll('/srv', scratch.path));
      await run('cellar', 'attach', '1');
      const resumed = [...digestsOf(at('begun'))];
      expect(resumed.some(([file]) => file.endsWith('_MIX.gguf'))).toBe(true);
      expect([...digestsOf(at('finished'))]).toEqual(expect.arrayContaining(resumed));
    });
  });

  // Method 3 came with 0.5.0. Since 0.8.0 the killed run is a stream.
  if (isSince(version, '0.5.0') && !isSince(version, '0.8.0')) {
    test('a --best run that was killed between two layers resumes with the same bytes', async () => {
      const args = [
        'quantize',
        join(root, 'fixtures/published/qwen3'),
        ...interruptedBest(version),
      ];
      const [resumed] = (await run('shed', ...args, '--out', 'unfinished/best'))('done');
      const method = version === '0.5.0' ? '3' : '4';
      const [fresh] = (await run('new-shed', ...args, '--method', method, '--out', 'best'))('done');
      expect(digestsOf(at('unfinished', 'best'))).toEqual(digestsOf(at('best')));
      expect(resumed?.unitsMade).toBeLessThan(fresh?.unitsMade ?? 0);
    });
  }

  // `tune` came with 0.6.0, and its format has not changed since.
  if (version === '0.6.0') {
    const tune = ['tune', join(root, 'fixtures/published/qwen3'), ...TUNING, '--out'];

    test('repeating a finished tune command trains nothing, and keeps its file', async () => {
      const before = digestsOf(at('tuned'));
      expect(before.has('finished.gguf')).toBe(true);
      const events = await run('studio', ...tune, 'tuned/finished.gguf');
      expect(events('held-out')).toEqual([]);
      expect(digestsOf(at('tuned'))).toEqual(before);
    });

    test('a killed tune run resumes with the same bytes', async () => {
      const events = await run('loft', ...tune, 'tuned/resumed.gguf');
      expect(JSON.stringify(events('notice'))).toMatch(/resuming after step \d/);
      const digests = digestsOf(at('tuned'));
      expect(digests.get('resumed.gguf')).toBe(digests.get('finished.gguf'));
    });
  }

  test('a release with all of its files is verified against its source', async () => {
    const [{ file } = { file: '' }] = lockOf('Pruned-GGUF').lock.outputs;
    const whole = at('whole');
    cpSync(at('releases', 'Pruned-GGUF'), whole, { recursive: true });
    rmSync(join(whole, REMOTE_OUTPUTS_FILE));
    cpSync(join(leftFolder(), file), join(whole, file));
    const events = await run('desk', 'verify', whole, '--source', prunedSource);
    expect(events('finding').map(({ code }) => code)).toEqual([OTHER_VERSION]);
    expect(events('verified')).toMatchObject([{ types: 'source', faults: 0 }]);
  });

  /** Where the output of the smaller release lies on the other machine. */
  function leftFolder(): string {
    const { release } = JSON.parse(
      readFileSync(at('releases', 'Pruned-GGUF', REMOTE_OUTPUTS_FILE), 'utf8'),
    ) as RemoteOutputsRecord;
    return at('attic', 'outputs', release);
  }

  // Later records have a cluster that pools its disks instead: see streams.test.ts.
  if (version === '0.7.0') {
    test('a --best run that was killed in a cluster resumes with the same bytes', async () => {
      const network = whyNoNamespaces() === undefined ? await makeNetwork(1) : undefined;
      onTestFinished(async () => {
        await endDaemons();
        await network?.remove();
      });
      const prefix = network?.hosts[0]?.prefix ?? [];
      cpSync(join(root, 'fixtures/published/qwen3'), at('qwen3'), { recursive: true });
      const record = at('barn', 'runs', '1.json');
      writeFileSync(record, readFileSync(record, 'utf8').replaceAll('/srv', scratch.path));
      await startDaemon(['up', '--listen', ADDRESS, '--threads', '0'], {
        data: at('barn'),
        prefix,
      });
      await startDaemon(['join', '--threads', '1'], { data: at('stable'), prefix });
      const resumed = await run('barn', 'attach', '1');
      expect(resumed('done')[0]?.peers).toMatchObject([{ name: 'stable' }]);
      const args = ['quantize', 'qwen3', ...interruptedBest(version), '--method', '4'];
      await run('new-shed', ...args, '--out', 'alone');
      expect(digestsOf(at('unfinished', 'cluster'))).toEqual(digestsOf(at('alone')));
    });
  }

  describe('a cluster', () => {
    // The token names a port, which is free for certain only on a host that nobody else is on.
    const why = whyNoNamespaces();
    let network: TestNetwork | undefined;
    let nas: Daemon;
    const start = (machine: string, ...args: string[]): Promise<Daemon> => {
      const [host] = network?.hosts ?? [];
      const named = ['--name', machine, '--threads', '1'];
      return startDaemon([...args, ...named], { data: at(machine), prefix: host?.prefix ?? [] });
    };
    beforeAll(async () => {
      if (why === undefined) network = await makeNetwork(1);
      nas = await start('nas', 'up', '--listen', ADDRESS);
      await start('attic', 'join');
      await untilCluster(
        nas,
        (view) => connectedNames(view).includes('attic'),
        'connected to attic',
      );
    });
    afterAll(() => network?.remove());

    test('admits a new machine with an old token', async () => {
      const { first } = await start('new', 'join', readFileSync(at('token'), 'utf8').trim());
      expect(first).toMatchObject({ type: 'joined', coordinator: 'nas', role: 'worker' });
    });

    test('collects what a release has left on its other machine', async () => {
      const { outputs } = lockOf('Pruned-GGUF').lock;
      const left = leftFolder();
      expect(existsSync(left)).toBe(true);
      const events = await run(
        'nas',
        'release',
        prunedSource,
        ...pruned.options,
        '--out',
        'releases',
      );
      expect(events('done')).toMatchObject([{ unitsMade: 0 }]);
      for (const output of outputs) {
        const file = at('releases', 'Pruned-GGUF', output.file);
        expect(await tensorsOf(file)).toEqual(lockedTensors(output));
      }
      expect(existsSync(left)).toBe(false);
    });
  });
});
