/**
 * Goal: `--refine` makes files of the same size with less error, for every family; any machines make the same
 * bytes of them, and a release of them can be checked.
 * Method: whole processes on small models; llama.cpp's logits tell the error.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { whyNoOracle } from '../oracle/llama.ts';
import { besideLlama, scoresOf } from '../score/llama-score.ts';
import { endDaemons } from '../support/cluster.ts';
import { digestsOf, past, startRun } from '../support/cluster-run.ts';
import {
  measuredPast,
  SOURCE,
  startCoordinator,
  startWorkers,
  untilConnected,
} from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { sampleEvery, soakTest } from '../support/soak.ts';

// Four groups, so that the order in which they are added counts.
const MEASURE = ['--chunks', '56', '--ctx', '64'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let reference: Map<string, string>;
const at = (...names: string[]): string => join(scratch.path, ...names);
const args = (out: string, source = SOURCE, type = 'Q3_K_M'): string[] => [
  ...['quantize', source, '--type', type, '--name', 'm', '--json', '--out', at(out)],
];
const refining = (...given: Parameters<typeof args>): string[] => [
  ...args(...given),
  '--refine',
  ...MEASURE,
];

beforeAll(async () => {
  scratch = await makeScratch('refine');
  await mustRunQuantd([...refining('alone'), '--keep-moments'], { data: at('data') });
  reference = digestsOf(at('alone'));
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

/** Names of the tensors that refining has changed; types, shapes and places are the same. */
async function changedIn(out: string, type = 'Q3_K_M'): Promise<string[]> {
  const plain = await readGguf(at(out, `m-${type}.gguf`));
  const refined = await readGguf(at(out, `m-${type}_R.gguf`));
  const [before, after] = [plain, refined].map(({ tensors }) =>
    tensors.map(({ bytes: _, ...rest }) => rest),
  );
  expect(after).toEqual(before);
  const others = refined.metadata.filter(({ key }) =>
    plain.metadata.every((each) => each.key !== key),
  );
  expect(others.map(({ key, value }) => `${key} ${value}`)).toEqual([
    'quantd.refine.method descent',
    'quantd.refine.version 2',
  ]);
  return plain.tensors.flatMap(({ name, bytes }, index) =>
    refined.tensors[index]?.bytes.equals(bytes) ? [] : name,
  );
}

test('the plain file of --refine has the blocks that its imatrix gives', async () => {
  await mustRunQuantd([...args('plain'), '--imatrix', at('alone', 'm-imatrix.gguf')]);
  const tensorsIn = async (out: string) => (await readGguf(at(out, 'm-Q3_K_M.gguf'))).tensors;
  const [given, beside] = [await tensorsIn('plain'), await tensorsIn('alone')];
  expect([...reference.keys()]).toEqual(['m-Q3_K_M.gguf', 'm-Q3_K_M_R.gguf', 'm-imatrix.gguf']);
  expect(beside.filter(({ bytes }, index) => !given[index]?.bytes.equals(bytes))).toEqual([]);
  expect(await changedIn('alone')).toContain('token_embd.weight');
});

describe.skipIf(whyNoOracle() !== undefined)('llama.cpp', () => {
  test('loads the refined file, which is closer to the source than the plain one', async () => {
    const text = { chunks: 12, ctx: 64 };
    await mustRunQuantd(['convert', SOURCE, '--type', 'BF16', '--out', at('m.gguf')]);
    const files = ['m-Q3_K_M.gguf', 'm-Q3_K_M_R.gguf'].map((file) => at('alone', file));
    const scoring = [
      'score',
      SOURCE,
      ...files,
      '--chunks',
      `${text.chunks}`,
      '--ctx',
      `${text.ctx}`,
    ];
    const scores = scoresOf(parseEvents(await mustRunQuantd([...scoring, '--json'])));
    const figures = await besideLlama(at('m.gguf'), scores, text);
    const [plain = 0, refined = 1] = figures
      .filter(({ what }) => /all.* kld$/.test(what))
      .map(({ theirs }) => theirs);
    console.log(`KL divergence by llama.cpp: ${plain} plain, ${refined} refined`);
    expect(refined).toBeLessThan(0.9 * plain);
  });
});

test('kept Gram matrices let the next run skip calibration, unless they are damaged', async () => {
  const data = at('data');
  const measures = async (out: string, ...more: string[]): Promise<boolean> => {
    const events = parseEvents(await mustRunQuantd([...refining(out), ...more], { data }));
    expect(digestsOf(at(out))).toEqual(reference);
    return events.some(({ stage }) => stage === 'measure');
  };
  expect(await measures('again')).toBe(false);
  const [folder = ''] = readdirSync(at('data', 'measurements'));
  const [file = ''] = readdirSync(at('data', 'measurements', folder)).sort();
  writeFileSync(at('data', 'measurements', folder, file), 'damaged');
  expect((await runQuantd([...refining('damaged')], { data })).stdout).toContain(
    'Gram matrices are missing or damaged',
  );
  expect(await measures('damaged', '--keep-moments')).toBe(true);
  const { stdout } = await mustRunQuantd(['clean', '--dry-run'], { data });
  expect(stdout).toMatch(/Gram matrices for refining.*--all frees it/);
});

test('an unsupported --refine request is refused with a hint', async () => {
  const given = await runQuantd([
    ...args('no'),
    '--refine',
    '--imatrix',
    at('alone', 'm-imatrix.gguf'),
  ]);
  expect(given.stdout).toMatch(/QD-5422.*needs the Gram matrices.*remove --imatrix/);
  expect((await runQuantd(refining('no', SOURCE, 'Q8_0'))).stdout).toContain('QD-5421');
  const roomy = await runQuantd([...refining('no', SOURCE, 'Q8_0'), '--fits', '16GB']);
  expect(roomy.stdout).toContain('QD-5421');
});

soakTest('a cluster makes the same bytes, though its coordinator is killed twice', async () => {
  let coordinator = await startCoordinator(scratch.path);
  const workers = [{ name: 'a' }, { name: 'b', isa: 'scalar' }];
  await startWorkers(scratch.path, coordinator, workers);
  const cluster = [...refining('cluster'), '--replicas', '2', '--ppl'];
  for (const when of [measuredPast(0.4), past(0.3)]) {
    await startRun(cluster, coordinator.data).until(when);
    await coordinator.kill();
    coordinator = await startCoordinator(scratch.path, 0, coordinator.data);
    await untilConnected(coordinator, ['a', 'b']);
  }
  const last = startRun(cluster, coordinator.data);
  await last.done;
  expect(digestsOf(at('cluster'))).toEqual(reference);
  expect(
    last.events
      .flatMap((event) => (event.type === 'measured' ? event.peers : []))
      .filter(({ steps }) => steps > 0),
  ).toEqual([]);
  expect(readdirSync(join(coordinator.data, 'measurements'))).toEqual([]);
});

test('a release names the method and its gain; it verifies and reproduces', async () => {
  const [, ...requested] = refining('release');
  const data = at('publisher');
  await mustRunQuantd(['release', ...requested, '--score-chunks', '2', '--keep-moments'], {
    data,
  });
  const folder = at('release', 'm-GGUF');
  expect(digestsOf(folder)).toEqual(reference);
  const { lock } = lockFile.parse(
    JSON.parse(readFileSync(join(folder, 'quantd.lock.json'), 'utf8')),
  );
  expect(lock.contracts.refining).toEqual({ method: 'descent', version: 2 });
  expect(readFileSync(join(folder, 'README.md'), 'utf8')).toMatch(
    /M\\?_R has \d+ % less KL divergence than Q3/,
  );

  const verify = async (options: { data?: string }) => {
    const run = await mustRunQuantd(
      ['verify', folder, '--source', SOURCE, '--spot', '9999', '--json'],
      options,
    );
    const events = parseEvents(run);
    const { spot } = events.find(({ type }) => type === 'verified') as { spot: { groups: number } };
    return {
      groups: spot.groups,
      codes: events.filter(({ type }) => type === 'finding').map(({ code }) => code),
    };
  };
  const [own, stranger] = [await verify({ data }), await verify({})];
  expect([own.codes, stranger.codes]).toEqual([[], ['QD-6549']]);
  // Each refined tensor has a row group at least.
  expect(own.groups - stranger.groups).toBeGreaterThanOrEqual((await changedIn('alone')).length);
  await mustRunQuantd(['reproduce', folder, '--source', SOURCE]);
  const later = await runQuantd([
    'release',
    ...args('release', SOURCE, 'Q8_0').slice(1),
    '--calibration',
    'default',
    ...MEASURE,
  ]);
  expect(later.stdout).toContain('--refine differs from what was used');
  const [, ...more] = refining('release', SOURCE, 'Q8_0');
  await mustRunQuantd(['release', ...more], { data });
  expect(new Set(digestsOf(folder).keys())).toEqual(new Set([...reference.keys(), 'm-Q8_0.gguf']));
});

test.each(sampleEvery(['qwen35', 'qwen35-moe', 'gpt-oss'], 3, 1))(
  '%s: every eligible matrix is refined',
  async (name) => {
    const source = `fixtures/published/${name}`;
    await mustRunQuantd([...refining(name, source, 'Q4_0')]);
    const { tensors } = await readGguf(at(name, 'm-Q4_0.gguf'));
    const layers = Number(
      /"num_hidden_layers": (\d+)/.exec(readFileSync(`${source}/config.json`, 'utf8'))?.[1],
    );
    const { F32, Q8_0, MXFP4 } = blockTypes;
    const isTied = tensors.every((tensor) => tensor.name !== 'output.weight');
    // No token passes the MTP layer, and nothing multiplies embeddings that are not tied.
    const wanted = tensors.filter(({ name, type }) => {
      const isUnused =
        name.startsWith(`blk.${layers}.`) || (name === 'token_embd.weight' && !isTied);
      return !isUnused && ![F32, Q8_0, MXFP4].some(({ id }) => id === type);
    });
    expect(tensors.some(({ type }) => type === MXFP4.id)).toBe(name === 'gpt-oss');
    expect(await changedIn(name, 'Q4_0')).toEqual(wanted.map((tensor) => tensor.name));
    const files = ['m-Q4_0.gguf', 'm-Q4_0_R.gguf'].map((file) => at(name, file));
    const scoring = ['score', source, ...files, '--ctx', '64', '--json'];
    const [plain, refined] = scoresOf(parseEvents(await mustRunQuantd(scoring)));
    expect(refined?.all.kld.value).toBeLessThan(plain?.all.kld.value ?? 0);
  },
);
