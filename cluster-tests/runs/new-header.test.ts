/**
 * Goal: a new chat template costs no block that was made.
 * Method: a checkpoint whose template has changed, and what was finished before it did. The
 * bytes are compared with those of a run that began with the new template.
 *
 * @module-tag long
 */

import { spawn } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { digestsOf } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const TYPES = 'Q8_0,Q4_0,Q5_1,Q4_K_M,Q6_K,F16';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('header');
});
afterAll(() => scratch.remove());

/** A copy of a fixture whose publisher has written another template. */
function changedSource(fixture: string): string {
  const copy = at(`${fixture}-changed`);
  cpSync(join(root, 'fixtures', fixture), copy, { recursive: true });
  const path = join(copy, 'tokenizer_config.json');
  const config = JSON.parse(readFileSync(path, 'utf8')) as { chat_template: string };
  config.chat_template += `{# ${'better words '.repeat(200)}#}`;
  writeFileSync(path, JSON.stringify(config));
  return copy;
}

async function run(...args: string[]): Promise<Record<string, unknown>[]> {
  const options = { data: at('desk'), directory: scratch.path };
  return parseEvents(await mustRunQuantd([...args, '--json'], options));
}
const of = (events: Record<string, unknown>[], wanted: string): Record<string, unknown>[] =>
  events.filter(({ type }) => type === wanted);

test('finished outputs get the new header, even if the rewrite is killed', async () => {
  const args = ['--name', 'Tiny', '--type', TYPES, '--out'];
  await run('quantize', join(root, 'fixtures', 'tiny-gemma4'), ...args, 'finished');
  const source = changedSource('tiny-gemma4');
  const before = digestsOf(at('finished'));

  const child = spawn(
    process.execPath,
    [join(root, 'cli/quantd'), 'quantize', source, ...args, at('finished'), '--json'],
    { env: { ...process.env, QUANTD_DATA: at('desk') }, stdio: ['ignore', 'pipe', 'ignore'] },
  );
  for await (const line of createInterface({ input: child.stdout })) {
    if ((JSON.parse(line) as { type: string }).type === 'taken-over') break;
  }
  // The daemon's process id stands first in the lock of its data directory.
  process.kill(Number(readFileSync(at('desk', 'lock'), 'utf8').split(' ')[0]), 'SIGKILL');
  child.kill('SIGKILL');
  await run('quantize', source, ...args, 'fresh');
  const wanted = digestsOf(at('fresh'));
  // Each file is as it was, or whole under its new header.
  for (const [file, digest] of digestsOf(at('finished'))) {
    expect([before.get(file), wanted.get(file)], file).toContain(digest);
  }

  const events = await run('quantize', source, ...args, 'finished');
  expect(of(events, 'done')).toMatchObject([{ unitsMade: 0, sourceBytesRead: 0 }]);
  expect(digestsOf(at('finished'))).toEqual(wanted);
});

test('outputs made from other weights or in other types are refused as before', async () => {
  const requested = ['--name', 'Tiny', '--type', 'Q4_K_M', '--out', 'finished'];
  const source = at('tiny-gemma4-changed');
  const options = { data: at('desk'), directory: scratch.path };
  const types = ['--tensor-type', 'attn_q=Q8_0'];
  const others = await runQuantd(['quantize', source, ...requested, ...types, '--json'], options);
  expect(parseEvents(others).at(-1)).toMatchObject({ code: 'QD-6001' });
  const shard = join(source, 'model-00002-of-00002.safetensors');
  const bytes = readFileSync(shard);
  bytes[bytes.length - 100] = (bytes[bytes.length - 100] ?? 0) ^ 1;
  writeFileSync(shard, bytes);
  const other = await runQuantd(['quantize', source, ...requested, '--json'], options);
  expect(parseEvents(other).at(-1)).toMatchObject({ code: 'QD-6001' });
});
