/**
 * Goal: a Q8_0 is a source for the best file, and `--like` takes the types of another GGUF.
 * Method: whole processes. llama.cpp makes the Q8_0, its expansion to F32, and the file whose types are taken.
 *
 * @module-tag long
 */

import {
  appendFileSync,
  copyFileSync,
  mkdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { blockTypes } from '../../daemon/core/gguf/block-types.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import type { RunEvent } from '../../proto/events/events.ts';
import type { LockFile } from '../../proto/formats/lockfile.ts';
import { readGguf } from '../oracle/gguf-file.ts';
import { openOracle, whyNoOracle } from '../oracle/llama.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';

const MODEL = 'fixtures/published/qwen3-moe';
const TEXT = ['--chunks', '2', '--ctx', '64'];
const BEST = ['--type', 'Q4_K_M', '--best', '--no-score', ...TEXT];
const PUBLISHED = 'base-UD-Q3_K_XL.gguf';

describe.skipIf(whyNoOracle() !== undefined)('with files of llama.cpp', () => {
  const oracle = openOracle();
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let hub: LoopbackHub;
  const at = (...names: string[]): string => join(scratch.path, ...names);
  const q8 = (): string => at('hub', 'm-Q8_0.gguf');

  async function run(command: string, source: string, out: string, args: readonly string[]) {
    const places = ['--name', 'm', '--out', at(out), '--hub-url', hub.url];
    const ended = await runQuantd([command, source, ...args, ...places, '--json'], {
      data: at('data'),
    });
    return parseEvents(ended) as unknown as RunEvent[];
  }

  async function mustRun(...args: Parameters<typeof run>): Promise<RunEvent[]> {
    const events = await run(...args);
    expect(events.filter(({ type }) => type === 'fault')).toEqual([]);
    return events;
  }

  beforeAll(async () => {
    scratch = await makeScratch('q8-source');
    mkdirSync(at('hub'));
    await startDaemon(['up'], { data: at('data') });
    const input = at('bf16.gguf');
    await mustRunQuantd(['convert', MODEL, '--type', 'BF16', '--out', input], { data: at('data') });
    // Publishers often leave some tensors in 16 bits.
    const kept = [{ pattern: 'attn_k', type: blockTypes.F16.id }];
    await oracle.quantize({ input, output: q8(), ftype: 'Q8_0', tensorTypes: kept });
    const tensorTypes = [
      { pattern: 'blk\\.1\\.attn_v', type: blockTypes.Q8_0.id },
      { pattern: 'ffn_up_exps', type: blockTypes.Q5_1.id },
    ];
    await oracle.quantize({ input, output: at('hub', PUBLISHED), ftype: 'Q3_K_M', tensorTypes });
    writeFileSync(at('hub', 'README.md'), '---\nbase_model:\n- org/base\n---\n');
    hub = await startHub(await directoryRepository(at('hub'), { name: 'publisher/base-GGUF' }));
  });
  afterAll(async () => {
    await Promise.all([oracle.close(), endDaemons(), hub.close()]);
    await scratch.remove();
  });

  test('refining and channel scaling read a Q8_0 as llama.cpp expands it', async () => {
    const output = at('f32.gguf');
    await oracle.quantize({ input: q8(), output, ftype: 'F32', allowRequantize: true });
    // Tensors that stay Q8_0 must be scaled too.
    const tensors = 'tensors = [{ pattern = "attn_v", type = "Q8_0" }]';
    const steps = 'name = "scaled"\nftype = "Q4_K_M"\nscale = true\nrefine = true';
    writeFileSync(at('scaled.toml'), `recipe = 6\n[[output]]\n${steps}\n${tensors}\n`);
    const options = ['--recipe', at('scaled.toml'), '--calibration', 'default', ...TEXT];
    const tensorsFrom = async (source: string, out: string) => {
      await mustRun('quantize', source, out, options);
      return (await readGguf(at(out, 'm-scaled.gguf'))).tensors;
    };
    const [direct, expanded] = [await tensorsFrom(q8(), 'q8'), await tensorsFrom(output, 'f32')];
    const different = direct.filter(({ bytes }, index) => !expanded[index]?.bytes.equals(bytes));
    expect(different.map(({ name }) => name)).toEqual([]);
  });

  test('only a run of plain types needs --allow-requantize, which choose adds', async () => {
    const plain = await run('quantize', q8(), 'plain', ['--type', 'Q4_K_M']);
    expect(plain.at(-1)).toMatchObject({ code: 'QD-3303' });
    const choose = ['choose', q8(), '--fits', '1GB', '--json'];
    const [report] = parseEvents(await mustRunQuantd(choose, { data: at('data') }));
    expect(report).toMatchObject({ reference: 'Q8_0', isCalibrated: true });
  });

  test('choose says that a Q8_0 which fits needs no quantizing', async () => {
    const { stdout } = await mustRunQuantd(['choose', q8(), '--fits', '8GB'], { data: at('data') });
    expect(stdout).toContain('fits as it is');
    expect(stdout).toContain(`-m ${q8()} `);
    expect(stdout).not.toContain('quantd quantize');
  });

  test('--like with --vram makes only the file that --out names', async () => {
    const options = ['--like', at('hub', PUBLISHED), '--vram', '8GB', ...TEXT];
    const events = await mustRun('quantize', MODEL, 'one.gguf', options);
    const outputs = events.flatMap((event) => (event.type === 'output' ? event.path : []));
    expect(outputs).toEqual([at('one.gguf')]);
  });

  test.each([
    ['Q8_0', []],
    ['Q8_0', ['--best', '--no-score']],
    ['BF16', ['--best', '--no-score']],
  ])('--like a %s file with %j calibrates nothing, and names that type', async (type, more) => {
    const like = type === 'Q8_0' ? q8() : at('bf16.gguf');
    const out = `like-${type}-${more.length}`;
    const events = await mustRun('quantize', MODEL, out, ['--like', like, ...more, ...TEXT]);
    expect(events.filter((event) => event.type === 'imatrix')).toEqual([]);
    expect(JSON.stringify(events)).not.toContain('has no effect');
    expect(events.filter((event) => event.type === 'output')).toMatchObject([
      { file: `m-like-${type}.gguf`, ftype: type },
    ]);
  });

  test('a release --like a Q8_0 calibrates nothing, also when it is repeated', async () => {
    for (const _ of [1, 2]) {
      const events = await mustRun('release', MODEL, 'like-release', ['--like', q8(), ...TEXT]);
      expect(events.filter((event) => event.type === 'imatrix')).toEqual([]);
    }
  });

  test('a source with fewer bits is refused with the reason', async () => {
    const events = await run('quantize', at('hub', PUBLISHED), 'lossy', BEST);
    expect(events.at(-1)).toMatchObject({ type: 'fault', why: expect.stringMatching(/is Q\d_/) });
  });

  test('experts that llama.cpp has quantized to MXFP4 do not pass for a Q8_0', async () => {
    const output = at('mxfp4.gguf');
    await oracle.quantize({ input: at('bf16.gguf'), output, ftype: parseFtype('MXFP4_MOE').id });
    const why = expect.stringMatching(/_exps.weight is MXFP4/);
    expect((await run('quantize', output, 'lossy', BEST)).at(-1)).toMatchObject({ why });
    const plain = await run('quantize', output, 'lossy', ['--type', 'Q8_0']);
    expect(plain.at(-1)).toMatchObject({ code: 'QD-3303' });
    const scored = await runQuantd(['score', output, q8(), '--json'], { data: at('data') });
    expect(parseEvents(scored).at(-1)).toMatchObject({ code: 'QD-5315', why });
  });

  test('a repository without a tag offers its checkpoint and its most precise file', async () => {
    const named = 'publisher/base-GGUF';
    expect((await run('quantize', named, 'untagged', BEST)).at(-1)).toMatchObject({
      code: 'QD-2224',
      hint: `pass the checkpoint that its card names, org/base, or its most precise file, ${named}:Q8_0`,
    });
    expect((await run('quantize', MODEL, 'untagged', ['--like', named])).at(-1)).toMatchObject({
      why: expect.stringContaining(PUBLISHED),
    });
  });

  test("a release names the source's publisher only as its origin", async () => {
    const url = 'https://huggingface.co/First/m-GGUF';
    const keys = ['general.quantized_by=str:First', 'first.quantized_by=str:First'];
    const settings = [...keys, 'general.tags=str[]:["First"]', `general.url=str:${url}`];
    const retouch = ['retouch', q8(), '--out', at('signed.gguf')];
    await mustRunQuantd([...retouch, ...settings.flatMap((each) => ['--set', each])]);
    const options = ['--type', 'Q5_0', '--allow-requantize', '--no-score'];
    await mustRun('release', at('signed.gguf'), 'signed', options);
    expect(readFileSync(at('signed', 'm-GGUF', 'README.md'), 'utf8')).not.toContain('First');
    const file = readFileSync(at('signed', 'm-GGUF', 'm-Q5_0.gguf'), 'latin1');
    expect(file).toContain('general.source.url');
    expect(file).not.toMatch(/quantized_by|general\.url/);
  });

  test('llama.cpp loads a file in which --override-kv has given float keys an integer', async () => {
    const keys = ['rope.freq_base=int:500000', 'rope.scaling.factor=int:2'];
    const options = keys.flatMap((key) => ['--override-kv', `qwen3moe.${key}`]);
    await mustRun('quantize', q8(), 'overridden.gguf', ['--type', 'Q8_0', ...options]);
    expect(await oracle.logits(at('overridden.gguf'), [[1, 2]])).toHaveLength(1);
  });

  test('a file without a pre-tokenizer is refused, and works with the advised option', async () => {
    const old = at('old.gguf');
    await mustRunQuantd([
      'retouch',
      q8(),
      '--remove',
      'tokenizer.ggml.pre',
      '--force',
      '--out',
      old,
    ]);
    expect((await run('quantize', old, 'old', BEST)).at(-1)).toMatchObject({ code: 'QD-3309' });
    const rule = ['--override-kv', 'tokenizer.ggml.pre=str:qwen2'];
    await mustRun('quantize', old, 'old', ['--type', 'Q4_0_R', '--no-score', ...TEXT, ...rule]);
  });

  test('a release with a mix and a plain type names its reference, and reproduces', async () => {
    const options = ['--type', 'Q4_K_M_MIXR,Q5_0', '--score-chunks', '2', ...TEXT];
    const events = await mustRun('release', q8(), 'release', options);
    expect(events.find(({ type }) => type === 'score')).toMatchObject({ reference: 'Q8_0' });
    const read = (file: string): string => readFileSync(at('release', 'm-GGUF', file), 'utf8');
    expect((JSON.parse(read('quantd.lock.json')) as LockFile).lock.model.reference).toBe('Q8_0');
    expect(read('README.md')).toContain('The source was a Q8_0 GGUF.');
    const again = ['reproduce', at('release', 'm-GGUF'), '--source', q8()];
    await mustRunQuantd(again, { data: at('data') });
  });

  test("--like --best has the file's types, downloads only its header, and leaves a recipe", async () => {
    const like = ['--like', 'publisher/base-GGUF:UD-Q3_K_XL', '--best', '--score-chunks', '2'];
    const events = await mustRun('quantize', MODEL, 'like', [...like, ...TEXT]);
    const name = 'like-publisher-Q3_K_XL_MIXR';
    const typesOf = async (file: string) =>
      new Map((await readGguf(file)).tensors.map(({ name, type }) => [name, type]));
    expect(await typesOf(at('like', `m-${name}.gguf`))).toEqual(
      await typesOf(at('hub', PUBLISHED)),
    );
    // One fragment, and the header again.
    expect(hub.served.get(PUBLISHED)).toBeLessThanOrEqual(2 ** 20 + 2 ** 16);
    expect(events.find(({ type }) => type === 'recommendation')).toMatchObject({
      name,
      plain: { name: 'like-publisher-Q3_K_XL' },
    });
    await mustRun('quantize', MODEL, 'again', ['--recipe', at('like', `m-${name}.toml`)]);
    expect(digestsOf(at('again'))).toEqual(digestsOf(at('like')));
  });

  test('a release of --like credits the file, and reproduces without it', async () => {
    const file = at(PUBLISHED);
    copyFileSync(at('hub', PUBLISHED), file);
    await mustRun('release', MODEL, 'credited', ['--like', file, '--no-score', ...TEXT]);
    const card = readFileSync(at('credited', 'm-GGUF', 'README.md'), 'utf8');
    expect(card).toMatch(/tensor types of base.*Q3.*quantized independently/);
    appendFileSync(file, Buffer.alloc(4096));
    const longer = await run('quantize', MODEL, 'longer', ['--like', file]);
    expect(longer.at(-1)).toMatchObject({ why: '4096 bytes more than there should be' });
    rmSync(file);
    const again = ['reproduce', at('credited', 'm-GGUF'), '--source', MODEL];
    await mustRunQuantd(again, { data: at('data') });
  });

  test('--best warns about a recipe that it does not refine', async () => {
    const recipe = at('credited', 'm-GGUF', 'recipe.toml');
    const options = ['--recipe', recipe, '--best', '--dry-run'];
    expect(await mustRun('quantize', MODEL, 'unrefined', options)).toContainEqual(
      expect.objectContaining({ text: expect.stringContaining('same command with --refine') }),
    );
  });

  soakTest('one machine, a stream and three machines make the same best file', async () => {
    const named = 'publisher/base-GGUF:Q8_0';
    await mustRun('quantize', q8(), 'alone', BEST);
    await mustRun('quantize', named, 'streamed', [...BEST, '--stream']);
    expect(digestsOf(at('streamed'))).toEqual(digestsOf(at('alone')));
    const data = at('coordinator');
    const coordinator = await startDaemon(['up', '--listen', '127.0.0.1:0', '--threads', '1'], {
      data,
    });
    for (const name of ['a', 'b']) {
      const join = ['join', coordinator.token, '--name', name, '--threads', '1'];
      await startDaemon(join, { data: at(name) });
    }
    await untilCluster(coordinator, (view) => connectedNames(view).length === 2, 'whole');
    const args = ['quantize', q8(), ...BEST, '--name', 'm', '--out', at('shared'), '--json'];
    const events = parseEvents(await mustRunQuantd(args, { data })) as unknown as RunEvent[];
    const peers = events.flatMap((event) => (event.type === 'done' ? (event.peers ?? []) : []));
    expect(peers.length).toBeGreaterThan(1);
    expect(digestsOf(at('shared'))).toEqual(digestsOf(at('alone')));
  });
});
