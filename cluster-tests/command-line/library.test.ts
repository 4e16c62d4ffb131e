/**
 * Goal: the library gives what the commands give, as typed results, and stops when it is told to.
 * Method: the built bundle beside the command line; Hugging Face's reader checks what it says of a file.
 *
 * @module-tag long
 */

import { existsSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { gguf } from '@huggingface/gguf';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { readRuns } from '../../cli/client/run-files.ts';
import type * as Api from '../../cli/library/api.d.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import { sha256Hex } from '../simulator/sha256.ts';
import { libraryScript, root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

const SOURCE = join(root, 'fixtures/published/gemma4-moe-vision');
const library: typeof Api = await import(libraryScript);
const { quantize, release, update, plan, score, inspect, QuantdError } = library;

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let data: string;
const at = (name: string): string => join(scratch.path, name);
const activeRuns = async () => (await findDaemon(data))?.status.runs;

beforeAll(async () => {
  scratch = await makeScratch('library');
  data = at('data');
});
afterAll(() => scratch.remove());

test("quantize writes the planned files, identical to the CLI's", async () => {
  const options = { types: ['Q8_0', 'Q4_0'], out: at('plain'), data };
  const events: Api.QuantdEvent[] = [];
  const { files } = await quantize(SOURCE, { ...options, onEvent: (event) => events.push(event) });
  await mustRunQuantd(['quantize', SOURCE, '--type', 'Q8_0,Q4_0', '--out', at('command')]);
  expect(digestsOf(at('plain'))).toEqual(digestsOf(at('command')));
  expect(files.map(({ type }) => type)).toEqual(['Q8_0', 'Q4_0', 'F16']);
  expect(files[2]?.path).toMatch(/mmproj-[^/]+$/);
  for (const { path, sha256 } of files) expect(sha256Hex(readFileSync(path))).toBe(sha256);
  expect(events).toContainEqual(expect.objectContaining({ stage: 'quantize', fraction: 1 }));

  const planned = await plan(SOURCE, { ...options, out: at('planned') });
  expect(files).toMatchObject(planned.files);
  expect(planned.problems).toEqual([]);
  expect(planned.machines[0]?.diskBytes).toBeGreaterThan(0);
  expect(planned.machines[0]?.ramBytesMin).toBeLessThan(planned.machines[0]?.ramBytes ?? 0);
  expect(existsSync(at('planned'))).toBe(false);
});

test('ramBytesMin is within --ram for a run that fits, even if the peak is not', async () => {
  const options = ['--type', 'Q4_K_M', '--best', '--chunks', '2', '--ram', '128MiB', '--solo'];
  const run = await mustRunQuantd(['plan', 'fixtures/published/llama3', ...options, '--json']);
  const events = parseEvents(run) as unknown as RunEvent[];
  const [peer] = events.find((event) => event.type === 'estimate')?.peers ?? [];
  expect(peer?.ramOffered).toBe(128 * 2 ** 20);
  expect(peer?.ramBytesMin).toBeLessThanOrEqual(128 * 2 ** 20);
});

test('inspect and score describe a file', async () => {
  const path = at('one.gguf');
  await quantize(SOURCE, { types: ['Q4_0'], out: path, data });
  const { metadata, tensors } = await inspect(path, { data });
  const oracle = await gguf(path, { allowLocalFile: true });
  expect(metadata['general.architecture']).toBe(oracle.metadata['general.architecture']);
  expect(metadata['tokenizer.ggml.tokens']).toMatchObject({ length: expect.any(Number) });
  expect(tensors.map(({ name, shape }) => [name, shape])).toEqual(
    oracle.tensorInfos.map(({ name, shape }) => [name, shape.map(Number)]),
  );

  const [own] = await score(SOURCE, { files: [path], chunks: 2, data });
  const printed = await mustRunQuantd(['score', SOURCE, path, '--chunks', '2', '--json']);
  const { kld, sameTop, tokens } = own ?? {};
  expect(parseEvents(printed).find(({ type }) => type === 'score')).toMatchObject({
    all: { kld, sameTop, tokens },
  });
});

test('a release made with the best option has scores and passes verification', async () => {
  const options = { types: ['Q4_K_M'], best: true, chunks: 2, scoreChunks: 2 };
  const { path, files } = await release(SOURCE, { ...options, out: at('release'), data });
  const best = files.find(({ file }) => file.endsWith('_MIXR.gguf'));
  expect(best?.path).toBe(join(path, basename(best?.file ?? '')));
  expect(best?.score?.kld.value).toBeGreaterThan(0);
  await mustRunQuantd(['verify', path]);
});

test('update changes the types of a release, and a dry run only reports that', async () => {
  const { path } = await release(SOURCE, {
    types: ['Q8_0'],
    scoreChunks: 0,
    out: at('week'),
    data,
  });
  const listTypes = () =>
    [...readFileSync(join(path, 'SHA256SUMS'), 'utf8').matchAll(/-(Q\w+)\.gguf$/gm)].map(
      ([, type]) => type,
    );
  const options = { add: ['Q4_0'], remove: ['Q8_0'], source: SOURCE, data };
  const changes = { path, isCurrent: false, made: ['Q4_0'], removed: ['Q8_0'], newHeaders: [] };
  expect(await update(path, { ...options, dryRun: true })).toEqual(changes);
  expect(listTypes()).toEqual(['Q8_0']);
  expect(await update(path, options)).toEqual(changes);
  expect(listTypes()).toEqual(['Q4_0']);
  await mustRunQuantd(['verify', path]);
  expect(await update(path, { source: SOURCE, data })).toMatchObject({ isCurrent: true });
  await expect(update(path, { remove: ['Q9_X'], data })).rejects.toMatchObject({ code: 'QD-6903' });
});

test('an abort stops the run, and the same call finishes it', async () => {
  const options = {
    types: ['Q4_0'],
    calibration: ['default'],
    chunks: 8,
    out: at('resumed'),
    data,
  };
  const cancel = new AbortController();
  const onEvent = ({ type }: Api.QuantdEvent) => type === 'progress' && cancel.abort('enough');
  const call = quantize(SOURCE, { ...options, signal: cancel.signal, onEvent });
  await expect(call).rejects.toMatchObject({ code: 'QD-1301', cause: 'enough' });
  expect(await activeRuns()).toEqual([]);
  expect((await quantize(SOURCE, options)).files).toMatchObject([
    { type: 'Q4_0' },
    { type: 'F16' },
  ]);
});

test('a call with an aborted signal starts nothing', async () => {
  const options = { data: at('unused'), signal: AbortSignal.abort() };
  await expect(plan(SOURCE, options)).rejects.toMatchObject({ code: 'QD-1301' });
  await expect(inspect('a.gguf', options)).rejects.toMatchObject({ code: 'QD-1301' });
  expect(existsSync(options.data)).toBe(false);
});

test('an error thrown by onEvent stops the run and is rethrown', async () => {
  const own = new Error('from the caller');
  const onEvent = (): never => {
    throw own;
  };
  const options = { types: ['Q4_K_M'], best: true, out: at('thrown'), data, onEvent };
  await expect(quantize(SOURCE, options)).rejects.toBe(own);
  await expect.poll(activeRuns, { timeout: 30_000 }).toEqual([]);
  expect(readRuns(data).at(-1)?.state).toBe('stopped');
});

test.each([
  [{ type: 'Q8_0' }, 'QD-1009', '"type"'],
  [{ types: 'Q8_0' }, 'QD-1009', 'options.types'],
  [{ sizes: ['4 gallons'] }, 'QD-1009', 'options.sizes'],
  [{ best: true }, 'QD-1009', 'needs a size'],
  [{ types: ['Q8_0'], chunks: 4 }, 'QD-1009', 'needs --calibration'],
  [{ types: ['Q8_0'], ctx: 64 }, 'QD-1009', '--ctx needs --calibration'],
  [{ types: ['Q8_0'], calibration: ['default'], imatrix: 'a.gguf' }, 'QD-1009', 'imatrix'],
  [{ types: ['Q9'] }, 'QD-4', 'Q9'],
])('refuses %j', async (options, code, cause) => {
  const given = { ...options, out: at('refused'), data } as Api.QuantizeOptions;
  const error: unknown = await quantize(SOURCE, given).catch((thrown) => thrown);
  expect(error).toBeInstanceOf(QuantdError);
  expect(error).toMatchObject({
    code: expect.stringContaining(code),
    message: expect.stringContaining(cause),
    hint: expect.stringMatching(/\w/),
  });
});
