/**
 * Goal: the data that users have stored with a released version opens with this one.
 * Method: the data of scripts/record-data.mjs is unpacked and used as its owner would: recipes, releases, an imatrix,
 * a queue, a cluster with what it left on another machine, an invite.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { LOCK_FILE, type LockedOutput, type LockFile } from '../../proto/formats/lockfile.ts';
import {
  REMOTE_OUTPUTS_FILE,
  type RemoteOutputsRecord,
} from '../../proto/formats/remote-outputs-record.ts';
import { listGguf } from '../published/listing.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeNetwork, type TestNetwork, whyNoNamespaces } from '../support/network/namespaces.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { sampleCases } from '../support/soak.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const SOURCE = join(root, 'fixtures', 'tiny-gemma4-e');
const QWEN3 = join(root, 'fixtures', 'published', 'qwen3');
const versions = readdirSync(join(root, 'fixtures', 'released')).sort(compareVersions);

// As the token names it.
const ADDRESS = '127.0.0.1:21861';

const BEST = '--name Best --type Q2_K --best --ctx 64 --chunks 4 --no-score'.split(' ');

// What `verify` warns of and ends with 0 all the same.
const IS_ELSEWHERE = 'QD-6535';
const OTHER_VERSION = 'QD-6521';

type EventOf<Type extends RunEvent['type']> = Extract<RunEvent, { type: Type }>;

function compareVersions(one: string, other: string): number {
  return one.localeCompare(other, 'en', { numeric: true });
}

const isSince = (version: string, first: string): boolean => compareVersions(version, first) >= 0;

/** The source and options of the smaller release that is left on another machine. */
function describePruned(version: string): { source: string; options: string[] } {
  const [source, layers] = isSince(version, '0.7.0') ? [QWEN3, '1'] : [SOURCE, '1,2,3'];
  const options = `--name Pruned --type TQ1_0 --pure --token-embedding-type TQ1_0 --prune-layers ${layers}`;
  return { source, options: options.split(' ') };
}

/** Tensors by name with their digests: headers differ from version to version. */
async function tensorsOf(file: string): Promise<ReadonlyMap<string, string>> {
  const { tensors } = await listGguf(file);
  return new Map(tensors.map((tensor) => [tensor.name, tensor.sha256]));
}

function lockedTensors(output: LockedOutput | undefined): ReadonlyMap<string, string> {
  return new Map(output?.tensors.map(([name, , sha256]) => [name, sha256]));
}

// The first release, the last one with a scored mix, and the latest.
const usual = ['0.1.0', '0.6.0', ...versions.slice(-1)];

describe.each(sampleCases(versions, usual))('data written by %s', (version) => {
  const { source: prunedSource, options: prunedOptions } = describePruned(version);
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  const at = (...names: string[]): string => join(scratch.path, ...names);
  beforeAll(async () => {
    scratch = await makeScratch('released');
    const archive = join(root, 'fixtures', 'released', version, 'data.tar.gz');
    execFileSync('tar', ['-xzf', archive, '-C', scratch.path]);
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

  test.each(['every-field.toml', 'fewest-fields.toml'])('recipe %s is valid', async (file) => {
    await run('laptop', 'recipe', 'check', file);
  });

  test.each(['Measured-GGUF', 'Pruned-GGUF'])(
    'release %s, which has an output on another machine, is verified',
    async (release) => {
      const verified = await run('laptop', 'verify', at('releases', release));
      expect(verified('finding').map(({ code }) => code)).toContain(IS_ELSEWHERE);
      expect(verified('verified')).toMatchObject([{ left: 1, faults: 0 }]);
    },
  );

  test('an imatrix is read', async () => {
    const matrix = at('releases', 'Measured-GGUF', 'Measured-imatrix.gguf');
    const options = ['--recipe', 'fewest-fields.toml', '--imatrix', matrix, '--out', 'weighted'];
    const events = await run('laptop', 'quantize', SOURCE, ...options);
    expect(events('output')).toHaveLength(1);
  });

  // Mixes, refining and scores came with 0.3.0.
  if (isSince(version, '0.3.0')) {
    test('releases with mixes and refined files are verified, and their recipes are valid', async () => {
      const names = readdirSync(at('releases')).filter((name) =>
        /^(Best|Mixed|Refined)-/.test(name),
      );
      expect(names).not.toEqual([]);
      for (const name of names) {
        // The archive leaves out the text that comes with quantd.
        const text = 'quantd-default-2.jsonl';
        cpSync(join(root, 'daemon', 'texts', text), at('releases', name, 'calibration', text));
        const verified = await run('studio', 'verify', at('releases', name));
        expect(verified('verified')).toMatchObject([{ faults: 0 }]);
        const recipe = at('releases', name, 'recipe.toml');
        if (existsSync(recipe)) await run('studio', 'recipe', 'check', recipe);
      }
    });
  }

  if (isSince(version, '0.4.0')) {
    test('attach prints the summary of a finished --best run', async () => {
      const number = isSince(version, '0.7.0') ? '1' : '2';
      const printed = await mustRunQuantd(['attach', number], { data: at('studio') });
      expect(printed.stdout).toMatch(/^Best-Q2_K_MIXR\.gguf .* [\d.]+ ± .*^release /ms);
    });
  }

  const repeatBest = () => run('laptop', 'release', QWEN3, ...BEST, '--out', 'releases');

  // Its method gave other tensors.
  if (version === '0.9.0') {
    test('repeating the command of a --best release keeps its file, and points to update', async () => {
      const before = digestsOf(at('releases', 'Best-GGUF'));
      await expect(repeatBest()).rejects.toThrow(/quantd update .*QD-6001/);
      expect(digestsOf(at('releases', 'Best-GGUF'))).toEqual(before);
    });
  }

  if (isSince(version, '0.10.0')) {
    test('repeating the command of a --best release keeps its tensors', async () => {
      const [output] = lockOf('Best-GGUF').lock.outputs;
      await repeatBest();
      const file = at('releases', 'Best-GGUF', output?.file ?? '');
      expect(await tensorsOf(file)).toEqual(lockedTensors(output));
    });
  }

  if (isSince(version, '0.9.0')) {
    test('an interrupted run, and one that waited behind it, make the files of new runs', async () => {
      cpSync(QWEN3, at('qwen3'), { recursive: true });
      for (const name of ['1.json', '2.json']) {
        const record = at('desk', 'runs', name);
        writeFileSync(record, readFileSync(record, 'utf8').replaceAll('/srv', scratch.path));
      }
      await run('desk', 'attach', '2');
      const options = ['qwen3', '--type', 'Q4_K_M', '--calibration', 'default', '--ctx', '64'];
      await run('fresh', 'quantize', ...options, '--chunks', '64', '--out', 'new-first');
      await run(
        'fresh',
        'quantize',
        ...options,
        '--chunks',
        '4',
        '--refine',
        '--out',
        'new-second',
      );
      expect(digestsOf(at('first'))).toEqual(digestsOf(at('new-first')));
      expect(digestsOf(at('second'))).toEqual(digestsOf(at('new-second')));
    });
  }

  test('a release with all of its files is verified against its source', async () => {
    const [{ file } = { file: '' }] = lockOf('Pruned-GGUF').lock.outputs;
    const whole = at('whole');
    cpSync(at('releases', 'Pruned-GGUF'), whole, { recursive: true });
    rmSync(join(whole, REMOTE_OUTPUTS_FILE));
    cpSync(join(leftFolder(), file), join(whole, file));
    const verifying = run('laptop', 'verify', whole, '--source', prunedSource);
    if (!isSince(version, '0.7.0')) {
      await expect(verifying).rejects.toThrow('git checkout');
      const alone = await run('laptop', 'verify', whole);
      return expect(alone('verified')).toMatchObject([{ faults: 0 }]);
    }
    const events = await verifying;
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

    test('its other machine keeps what a release has left there', async () => {
      const [report] = parseEvents(
        await mustRunQuantd(['clean', '--all', '--json'], { data: at('attic') }),
      );
      expect(report?.['stays']).toContainEqual(
        expect.objectContaining({ kind: 'output', state: 'finished' }),
      );
    });

    // The earlier records have pruned a model that llama.cpp would not run correctly, which is now refused.
    if (!isSince(version, '0.7.0')) return;
    test('collects what a release has left on its other machine', async () => {
      const { outputs } = lockOf('Pruned-GGUF').lock;
      const left = leftFolder();
      expect(existsSync(left)).toBe(true);
      const events = await run(
        'nas',
        'release',
        prunedSource,
        ...prunedOptions,
        '--calibration=none',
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
