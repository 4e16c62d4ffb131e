/**
 * Goal: whoever has written a script, a recipe or a reader of our files for a released version can continue
 * with this one.
 * Method: what the program takes, prints and writes is compared with the record of each release.
 */

import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, test } from 'vitest';
import { LOCK_SCHEMA, type LockFile } from '../../proto/formats/lockfile.ts';
import { root } from '../support/built.ts';
import { brokenBy, type Promised, promiseOf, unnumbered } from './promise.ts';

const released = join(root, 'fixtures', 'released');
const recordOf = (version: string): Promised =>
  JSON.parse(readFileSync(join(released, version, 'promise.json'), 'utf8')) as Promised;

const versions = readdirSync(released);
let own: Promised;
beforeAll(async () => {
  own = await promiseOf(root);
});

test('this version is backward compatible with all released versions', () => {
  expect(versions).toContain('0.1.0');
  const broken = versions.flatMap((version) =>
    brokenBy(own, recordOf(version)).map((what) => `${version}: ${what}`),
  );
  expect(broken).toEqual([]);
});

test('adding fields to a release raises its schema version', () => {
  for (const version of versions) {
    const archive = join(released, version, 'data.tar.gz');
    const file = 'releases/Measured-GGUF/quantd.lock.json';
    const text = execFileSync('tar', ['-xOzf', archive, file], { encoding: 'utf8' });
    const { lock } = JSON.parse(text) as LockFile;
    const before = { number: lock.schema, promised: recordOf(version) };
    expect(unnumbered({ number: LOCK_SCHEMA, promised: own }, before), version).toEqual([]);
  }
  // 0.2.0 has fewer fields, which would be told of if the number had stayed.
  const previous = { number: LOCK_SCHEMA, promised: recordOf('0.2.0') };
  expect(unnumbered({ number: LOCK_SCHEMA, promised: own }, previous)).toContain(
    'quantd.lock.json',
  );
});

test('CONTRIBUTING.md lists the format version of each file in a data directory', () => {
  const page = readFileSync(join(root, 'CONTRIBUTING.md'), 'utf8');
  const [, table = ''] = /\n## Formats\n(.*?)(\n## |$)/s.exec(page) ?? [];
  for (const version of versions) {
    const archive = join(released, version, 'data.tar.gz');
    const files = execFileSync('tar', ['-tzf', archive], { encoding: 'utf8' }).split('\n');
    const names = files.flatMap(
      (file) => /^(?:nas|attic|desk|shelf)\/([^/]+)/.exec(file)?.[1] ?? [],
    );
    expect(names).toContain('identity');
    for (const name of new Set(names)) expect(table).toContain(`\`${name}\``);
  }
});

describe('a later version', () => {
  const promised = recordOf('0.1.0');
  /** What is told of one that differs in the first place where `from` stands. */
  const brokenWith = (from: string, to: string): string[] => {
    const text = JSON.stringify(promised);
    expect(text).toContain(from);
    return brokenBy(JSON.parse(text.replace(from, to)) as Promised, promised);
  };

  test.each([
    ['"--plan":"switch"', '"--plans":"switch"', 'commands.quantd quantize.--plan is gone'],
    [
      '"--ctx":"string"',
      '"--ctx":"switch"',
      'commands.quantd release.--ctx was string and is switch',
    ],
    ['"0 | 1 | more"', '"1"', 'commands.quantd join.arguments was 0 | 1 | more and is 1'],
    ['"pure?":"boolean"', '"pure?":"string"', 'recipe.output.0.pure was boolean and is string'],
    ['"accepted":{"run"', '"accepted":{"id"', 'lines.accepted.run is gone'],
    [
      '"tasks":"number"',
      '"tasks":"null | number"',
      'lines.done.peers.0.tasks was number and is null | number',
    ],
    ['"bytesTotal"', '"bytesTotal?"', 'lines.progress.bytesTotal may be absent'],
    ['"QD-1001":"2"', '"QD-1001":"3"', 'faults.QD-1001 was 2 and is 3'],
    [
      '"tokenizer?":"string"',
      '"tokenizer?":["string"]',
      'release.quantd.lock.json.lock.tokenizer was string and is ["string"]',
    ],
  ])('is incompatible if it changes %s to %s', (from, to, reported) => {
    expect(brokenWith(from, to)).toEqual([reported]);
  });

  test.each([
    ['"--plan":"switch"', '"--plan":"switch","--more":"string"'],
    ["\"'worker' | 'coordinator'\"", "\"'worker' | 'coordinator' | 'guest'\""],
    ['"pure?":"boolean"', '"pure?":"boolean | string"'],
    ['"accepted":{', '"accepted":{"more":"string",'],
    ["'collect' | 'copy'", "'clean' | 'collect' | 'copy'"],
    ['"secondsLeft?"', '"secondsLeft"'],
    ['"QD-1001":"2"', '"QD-1000":"2","QD-1001":"2"'],
  ])('stays compatible if it changes %s to %s', (from, to) => {
    expect(brokenWith(from, to)).toEqual([]);
  });
});

test.each([
  ['"overwrite?"', 'libraryOptions.QuantizeOptions.overwrite is gone'],
  ['"problems"', 'library.Plan.problems is gone'],
])('detects that the library has lost %s', (field, reported) => {
  const promised = recordOf('0.5.0');
  const { library, libraryOptions } = promised;
  const changed = JSON.stringify({ library, libraryOptions }).replace(field, '"renamed"');
  expect(brokenBy({ ...promised, ...JSON.parse(changed) }, promised)).toEqual([reported]);
});
