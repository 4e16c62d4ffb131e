/**
 * Goal: a stored format whose fields have changed since the last release has a new number, so that an older
 * quantd says that a newer one is needed.
 * Method: the names of each schema's fields are hashed, and compared with the hashes of the last release.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import * as z from 'zod';
import { CLUSTER_FILE_VERSION, clusterFile } from '../../proto/formats/cluster-file.ts';
import { LIMITS_FILE_VERSION, limitsFile } from '../../proto/formats/limits-file.ts';
import {
  attestationLine,
  LOCK_SCHEMA,
  lockFile,
  lockSignature,
} from '../../proto/formats/lockfile.ts';
import { OUTPUT_RECORDS_VERSION, outputRecords } from '../../proto/formats/output-records.ts';
import { PUBLISHED_SCHEMA, publishedRecord } from '../../proto/formats/published-record.ts';
import { RECIPE_SCHEMA, recipeFile } from '../../proto/formats/recipe-file.ts';
import {
  REMOTE_OUTPUTS_SCHEMA,
  remoteOutputsRecord,
} from '../../proto/formats/remote-outputs-record.ts';
import { REPOSITORY_SCHEMA, repositoryRecord } from '../../proto/formats/repository-record.ts';
import { RECORD_VERSION } from '../../proto/formats/run-record.ts';
import { SPREAD_STATE_VERSION, spreadState } from '../../proto/formats/spread-record.ts';
import { runRequest } from '../../proto/requests/requests.ts';
import { root } from '../support/built.ts';

/** Each format, its number, and its number and fields in the last release. Update those with a release. */
const FORMATS: [string, z.ZodType, number, { number: number; fields: string }][] = [
  ['lockfile', lockFile, LOCK_SCHEMA, { number: 9, fields: '8c9b68e9212b' }],
  ['signature', lockSignature, LOCK_SCHEMA, { number: 9, fields: 'b174edc77c4c' }],
  ['attestations', attestationLine, LOCK_SCHEMA, { number: 9, fields: 'eb5b776b74ae' }],
  ['recipe', recipeFile, RECIPE_SCHEMA, { number: 6, fields: '1efc26bb3d84' }],
  ['outputs.json', outputRecords, OUTPUT_RECORDS_VERSION, { number: 3, fields: '29a6e2fa6f7d' }],
  [
    'left record',
    remoteOutputsRecord,
    REMOTE_OUTPUTS_SCHEMA,
    { number: 1, fields: '83e1e6b596be' },
  ],
  ['request of a run record', runRequest, RECORD_VERSION, { number: 7, fields: '8fa429f09dca' }],
  ['spread record', spreadState, SPREAD_STATE_VERSION, { number: 2, fields: '9123a52a7c94' }],
  ['cluster file', clusterFile, CLUSTER_FILE_VERSION, { number: 2, fields: '7d8edbd5cff3' }],
  ['limits', limitsFile, LIMITS_FILE_VERSION, { number: 1, fields: '9939ebda0537' }],
  ['repository record', repositoryRecord, REPOSITORY_SCHEMA, { number: 1, fields: 'fcf751e585c1' }],
  ['published record', publishedRecord, PUBLISHED_SCHEMA, { number: 1, fields: '62c339cd29a8' }],
];

/** The path of each field in a JSON schema. */
function listFields(node: unknown, path = ''): string[] {
  if (typeof node !== 'object' || node === null) return [];
  return Object.entries(node).flatMap(([key, child]) => {
    if (key !== 'properties') return listFields(child, path);
    return Object.entries(child as object).flatMap(([name, field]) => [
      `${path}.${name}`,
      ...listFields(field, `${path}.${name}`),
    ]);
  });
}

function hashFields(schema: z.ZodType): string {
  const fields = listFields(z.toJSONSchema(schema, { io: 'input' })).sort();
  return createHash('sha256').update(fields.join('\n')).digest('hex').slice(0, 12);
}

test.each(FORMATS)('%s: other fields need a new number', (_, schema, number, released) => {
  const isSame = hashFields(schema) === released.fields;
  expect(isSame ? [released.number, released.number + 1] : [released.number + 1]).toContain(number);
});

test('a new field is noticed at any depth', () => {
  const nest = (inner: z.ZodType): z.ZodType => z.object({ list: z.array(inner).optional() });
  const inner = z.object({ old: z.string() });
  expect(hashFields(nest(inner.extend({ new: z.string() })))).not.toBe(hashFields(nest(inner)));
});

test('CONTRIBUTING.md lists the format version of each file in a data directory', () => {
  const released = join(root, 'fixtures', 'released');
  const page = readFileSync(join(root, 'CONTRIBUTING.md'), 'utf8');
  const [, table = ''] = /\n## Formats\n(.*?)(\n## |$)/s.exec(page) ?? [];
  for (const version of readdirSync(released)) {
    const archive = join(released, version, 'data.tar.gz');
    const files = execFileSync('tar', ['-tzf', archive], { encoding: 'utf8' }).split('\n');
    const names = files.flatMap(
      (file) => /^(?:nas|attic|desk|shelf)\/([^/]+)/.exec(file)?.[1] ?? [],
    );
    expect(names).toContain('identity');
    for (const name of new Set(names)) expect(table).toContain(`\`${name}\``);
  }
});
