/**
 * Goal: a GGUF that quantd cannot run gets mixes from an imatrix alone, and nothing passes them off as measured.
 * Method: whole commands on a known model, and on the same file with its architecture renamed.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import type { RunEvent } from '../../proto/events/events.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

const BEST = ['--type', 'Q3_K_M', '--best'];
let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
const UNKNOWN = 'hub/m-BF16.gguf';

/** @param renames of equal length */
function copyRenamed(from: string, to: string, ...renames: [string, string][]): void {
  const text = readFileSync(at(from), 'latin1');
  const renamed = renames.reduce((all, [old, given]) => all.replaceAll(old, given), text);
  writeFileSync(at(to), renamed, 'latin1');
}

async function run(command: string, source: string, out: string, args: readonly string[]) {
  const all = [command, source, ...args, '--name', 'm', '--out', at(out), '--json'];
  return parseEvents(await runQuantd(all)) as unknown as RunEvent[];
}

async function mustRun(command: string, source: string, out: string, args: readonly string[]) {
  const imatrix = args.includes('--imatrix') ? [] : ['--imatrix', at('imatrix.gguf')];
  const events = await run(command, source, out, [...args, ...imatrix]);
  expect(events.filter(({ type }) => type === 'fault')).toEqual([]);
  return events;
}

const modelsIn = (folder: string): string[] =>
  readdirSync(at(folder)).filter((file) => /^m-I?Q.*\.gguf$/.test(file));

beforeAll(async () => {
  scratch = await makeScratch('estimated');
  const model = 'fixtures/published/qwen3-moe';
  await mustRunQuantd(['convert', model, '--type', 'BF16', '--out', at(UNKNOWN)]);
  copyRenamed(UNKNOWN, 'known.gguf');
  copyRenamed('known.gguf', UNKNOWN, ['qwen3moe', 'qwen9moe']);
  const text = ['--chunks', '4', '--ctx', '64'];
  await mustRunQuantd(['imatrix', at('known.gguf'), ...text, '--out', at('imatrix.gguf')]);
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('--best makes a file of its own name and of the size of its type, and says how to measure it', async () => {
  const events = await mustRun('quantize', at(UNKNOWN), 'best', BEST);
  await mustRun('quantize', at(UNKNOWN), 'plain', ['--type', 'Q3_K_M']);
  expect(modelsIn('best')).toEqual(['m-Q3_K_M_EST.gguf']);
  const file = at('best/m-Q3_K_M_EST.gguf');
  const share = statSync(file).size / statSync(at('plain/m-Q3_K_M.gguf')).size;
  expect(share).toBeGreaterThan(0.995);
  expect(share).toBeLessThan(1.001);
  expect(events.filter(({ type }) => type === 'score' || type === 'ready')).toEqual([]);
  expect(events.find(({ type }) => type === 'unmeasured')).toMatchObject({
    names: ['Q3_K_M_EST'],
    commands: [expect.stringContaining(`-m ${at(UNKNOWN)} -f`), expect.stringContaining(file)],
  });
  await mustRun('quantize', at(UNKNOWN), 'again', ['--recipe', file.replace(/gguf$/, 'toml')]);
  expect(digestsOf(at('again'))).toEqual(digestsOf(at('best')));
});

test('a model that quantd can run gets the same tensors by that name, and a score', async () => {
  const options = ['--type', 'Q3_K_M_EST', '--best', '--score-chunks', '1'];
  const events = await mustRun('quantize', at('known.gguf'), 'known', options);
  const tensorsIn = async (folder: string) =>
    (await readGguf(at(folder, 'm-Q3_K_M_EST.gguf'))).tensors.map(({ bytes }) =>
      bytes.toString('hex'),
    );
  expect(await tensorsIn('known')).toEqual(await tensorsIn('best'));
  const types = events.map(({ type }) => type);
  expect(types).toContain('score');
  expect(types).not.toContain('unmeasured');
});

test.each([[['--size', '400KB']], [['--fits', '111.1MiB']], [['--vram', '8GB']]])(
  '%j is planned as an estimated mix',
  async (options) => {
    const events = await mustRun('plan', at(UNKNOWN), 'planned', options);
    expect(events.find(({ type }) => type === 'plan')).toMatchObject({
      outputs: [{ file: expect.stringMatching(/_EST\.gguf$/) }],
    });
  },
);

test('a known architecture with a tensor that quantd cannot run is estimated too', async () => {
  const rename: [string, string] = ['ffn_up_exps', 'ffn_xy_exps'];
  copyRenamed('known.gguf', 'novel.gguf', rename);
  copyRenamed('imatrix.gguf', 'novel-imatrix.gguf', rename);
  const options = ['--size', 'Q4_K_M', '--imatrix', at('novel-imatrix.gguf')];
  await mustRun('quantize', at('novel.gguf'), 'novel', options);
  expect(modelsIn('novel')).toEqual(['m-Q4_K_M_EST.gguf']);
});

test('the means refine the blocks, and an imatrix without them still gives a mix', async () => {
  copyRenamed(
    'imatrix.gguf',
    'older.gguf',
    ['.in_sum\u0001', '.unread\u0001'],
    ['.in_sum\u0002', '.unread\u0002'],
  );
  const older = ['--imatrix', at('older.gguf')];
  const events = await mustRun('quantize', at(UNKNOWN), 'older', [...BEST, ...older]);
  expect(JSON.stringify(events)).toContain('lacks the means');
  const open = (folder: string) => readGguf(at(folder, 'm-Q3_K_M_EST.gguf'));
  const [plain, refined] = [await open('older'), await open('best')];
  const keys = [plain, refined].map(({ metadata }) =>
    metadata.some(({ key }) => key === 'quantd.refine.method'),
  );
  expect(keys).toEqual([false, true]);
  const changed = refined.tensors.filter(({ type, bytes }, index) => {
    const other = plain.tensors[index];
    return other?.type === type && !other.bytes.equals(bytes);
  });
  expect(changed.map(({ name }) => name)).toEqual(
    expect.arrayContaining(['blk.1.attn_q.weight', 'blk.1.ffn_up_exps.weight']),
  );
  const recipe = ['--recipe', at('best/m-Q3_K_M_EST.toml'), ...older];
  expect((await run('quantize', at(UNKNOWN), 'refused', recipe)).at(-1)).toMatchObject({
    code: 'QD-5422',
  });
});

test.each([
  [UNKNOWN, BEST, /QD-5305.*add --imatrix.*llama-imatrix -m/],
  [UNKNOWN, ['--fits', '1GB'], /QD-5305.*add --imatrix.*llama-imatrix -m/],
  ['known.gguf', ['--type', 'Q3_K_M_EST'], /QD-5650.*add --imatrix/],
  ['known.gguf', [...BEST, '--imatrix', 'imatrix.gguf'], /QD-5422.*remove --imatrix/],
  ['plain/m-Q3_K_M.gguf', [...BEST, '--imatrix', 'imatrix.gguf'], /QD-5305.*at least 8 bits/],
])('%s with %j is refused', async (source, options, said) => {
  const args = options.map((word) => (word.endsWith('.gguf') ? at(word) : word));
  const events = await run('quantize', at(source), 'refused', args);
  expect(JSON.stringify(events.at(-1))).toMatch(said);
});

test('a release keeps a plain default download, says what is not measured, and can be checked and extended', async () => {
  await mustRun('release', at(UNKNOWN), 'release', ['--type', 'Q4_K_M', '--best']);
  const folder = at('release/m-GGUF');
  expect(modelsIn('release/m-GGUF')).toEqual(['m-Q4_K_M.gguf', 'm-Q4_K_M_EST.gguf']);
  const source = ['--source', at(UNKNOWN)];
  await mustRunQuantd(['update', folder, ...source, '--add', 'Q3_K_M', '--yes']);
  const card = readFileSync(join(folder, 'README.md'), 'utf8');
  expect(card).toMatch(/## Not measured.*llama-perplexity -m m-Q3_K_M_EST\.gguf --kl-div/s);
  expect(card).not.toMatch(/a search/i);
  await mustRunQuantd(['verify', folder, ...source, '--spot', '64']);
  await mustRunQuantd(['reproduce', folder, ...source]);
});

test('a stream and a cluster make the same file', async () => {
  const hub = await startHub(await directoryRepository(at('hub'), { name: 'org/m-GGUF' }));
  onTestFinished(() => hub.close());
  const stream = [...BEST, '--stream', '--hub-url', hub.url];
  await mustRun('quantize', 'org/m-GGUF:BF16', 'streamed', stream);
  expect(digestsOf(at('streamed'))).toEqual(digestsOf(at('best')));
  const data = at('coordinator');
  const up = await startDaemon(['up', '--listen', '127.0.0.1:0', '--threads', '0'], { data });
  await startDaemon(['join', up.token, '--name', 'a', '--threads', '1'], { data: at('a') });
  await untilCluster(up, (view) => connectedNames(view).length === 1, 'whole');
  const files = ['--imatrix', at('imatrix.gguf'), '--name', 'm', '--out', at('shared')];
  await mustRunQuantd(['quantize', at(UNKNOWN), ...BEST, ...files], { data });
  expect(digestsOf(at('shared'))).toEqual(digestsOf(at('best')));
});
