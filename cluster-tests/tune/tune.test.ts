/**
 * Goal: `quantd tune` writes a better file of the same types, or none, and the same bytes however it runs.
 * Method: whole processes on a small model with experts; `quantd score` and llama.cpp read the result.
 *
 * @module-tag long
 */

import { createHash } from 'node:crypto';
import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Client } from '../../cli/client/client.ts';
import type { tune as libraryTune } from '../../cli/library/api.d.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { whyNoOracle } from '../oracle/llama.ts';
import { besideLlama, isFar, scoresOf } from '../score/llama-score.ts';
import { openModel } from '../score/open-model.ts';
import { libraryScript, root } from '../support/built.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import {
  stagesOf,
  startCoordinator,
  startWorkers,
  untilConnected,
} from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { PINNED_TUNING } from './pinned-tuning.ts';

const SOURCE = PINNED_TUNING.source;
const TEXT = { chunks: 4, ctx: 64 };
const SHORT = [...PINNED_TUNING.tuneOptions, `--score-chunks=${TEXT.chunks}`];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let alone: RunEvent[];
const at = (name: string): string => join(scratch.path, name);
const made = (type: string): string => at(`made/m-${type}.gguf`);
const digestOf = (path: string): string =>
  createHash('sha256').update(readFileSync(path)).digest('hex');
const argsOf = (out: string, file = made('Q2_K'), source = SOURCE): string[] => [
  ...['tune', source, file, '--out', at(out), '--json'],
  ...SHORT,
];
const tunedOf = (events: readonly RunEvent[]) =>
  events.find((event): event is EventOf<'tuned'> => event.type === 'tuned');

async function run(...args: Parameters<typeof mustRunQuantd>): Promise<RunEvent[]> {
  return parseEvents(await mustRunQuantd(...args)) as RunEvent[];
}

async function score(file: string, ...more: string[]): Promise<EventOf<'score'>[]> {
  const text = [`--chunks=${TEXT.chunks}`, `--ctx=${TEXT.ctx}`, ...more];
  return scoresOf(await run(['score', SOURCE, file, ...text, '--json']));
}

/** The score that another tuning finds for this file as its input. */
async function rescore(file: string) {
  const events = await run([...argsOf('again.gguf', file), '--steps=1', '--overwrite']);
  return scoresOf(events)[0]?.all;
}

beforeAll(async () => {
  scratch = await makeScratch('tune');
  await mustRunQuantd(['quantize', SOURCE, ...PINNED_TUNING.quantizeOptions, '--out', at('made')]);
  const input = digestOf(made('Q2_K'));
  alone = await run(argsOf('tuned.gguf'));
  expect(digestOf(made('Q2_K'))).toBe(input);
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('the tuned file has the pinned digest', () => {
  expect(digestOf(at('tuned.gguf'))).toBe(PINNED_TUNING.sha256);
});

test('the tuned file has the improved score that was printed', async () => {
  const [before, after] = scoresOf(alone);
  expect(after?.all.kld.value).toBeLessThan(before?.all.kld.value ?? 0);
  expect(await rescore(at('tuned.gguf'))).toEqual(after?.all);
  // `score` computes in binary32. `tune` computes in 16-bit integers, on half as many chunks.
  const [exact] = await score(at('tuned.gguf'), '--human-text', `--chunks=${TEXT.chunks / 2}`);
  expect(exact?.all.tokens).toBe(after?.all.tokens);
  const difference = Number(exact?.all.kld.value) - Number(after?.all.kld.value);
  expect(Math.abs(difference)).toBeLessThan(Number(exact?.all.kld.error) / 10);
});

test('--best suggests a tune command, which starts from the same score', async () => {
  const both = ['--score-chunks=4', '--calibration=fixtures/evaluation.txt', '--json'];
  const best = (type: string) =>
    run(['quantize', SOURCE, '--best', `--type=${type}`, '--chunks=2', '--out', at(type), ...both]);
  const adviceOf = (events: readonly RunEvent[]) =>
    events.find((event) => event.type === 'recommendation');
  const events = await best('Q2_K');
  const { source = '', file = '', out = '' } = adviceOf(events)?.tune ?? {};
  expect(adviceOf(events)?.tune?.calibration).toEqual([join(root, 'fixtures/evaluation.txt')]);
  expect(out).toMatch(/Q2_K_MIXR-tuned\.gguf$/);
  const tuning = await run(['tune', source, file, '--out', out, '--steps=1', ...both]);
  expect(scoresOf(tuning)[0]?.all).toEqual(scoresOf(events)[0]?.all);
  expect(adviceOf(await best('Q4_K_M'))).not.toHaveProperty('tune');
});

test('the suggested tune command uses the same hub', async () => {
  const hub = await startHub(await directoryRepository(join(root, SOURCE), { name: 'org/model' }));
  onTestFinished(() => hub.close());
  const { stdout } = await mustRunQuantd([
    ...['quantize', 'org/model', '--hub-url', hub.url, '--out', at('mirrored')],
    ...['--best', '--type=Q2_K', '--chunks=2', '--score-chunks=4'],
    '--calibration=fixtures/evaluation.txt',
  ]);
  expect(stdout).toMatch(new RegExp(`^improve .* --hub-url '?${hub.url}`, 'm'));
});

test('folding the trained factors into the blocks preserves their gain', () => {
  const { tuned } = tunedOf(alone) ?? {};
  const checks = alone.filter((event) => event.type === 'held-out');
  const trained = checks.find(({ step }) => step === tuned?.step);
  const gain = 1 - Number(trained?.kld) / Number(checks[0]?.kld);
  expect(Math.abs((tuned?.gain.value ?? 0) / gain - 1)).toBeLessThan(0.1);
});

test('tuning keeps the tensor types, and records its inputs in the header', async () => {
  const [input, tuned] = await Promise.all([made('Q2_K'), at('tuned.gguf')].map(openModel));
  const typesOf = (opened: typeof input) =>
    opened?.model.tensors.map(({ name, shape, source }) => [
      name,
      shape,
      'dtype' in source && source.dtype,
    ]);
  expect(typesOf(tuned)).toEqual(typesOf(input));
  const { stdout } = await mustRunQuantd(['inspect', at('tuned.gguf'), '--json']);
  expect(stdout).toContain('quantd.tune.steps');
  expect(stdout).toContain(digestOf(made('Q2_K')));
});

test.skipIf(whyNoOracle() !== undefined)(
  'llama.cpp agrees with quantd on the tuned file',
  async () => {
    const figures = await besideLlama(made('BF16'), await score(at('tuned.gguf')), TEXT);
    expect(figures).not.toEqual([]);
    expect(figures.filter(isFar)).toEqual([]);
  },
);

test('no file is written if tuning gains nothing', async () => {
  const args = argsOf('none.gguf', made('BF16')).filter((word) => word !== '--json');
  expect((await mustRunQuantd(args)).stdout).toMatch(/^no gain .*none was written/m);
  expect(existsSync(at('none.gguf'))).toBe(false);
  writeFileSync(at('none.gguf'), 'older');
  expect((await mustRunQuantd([...args, '--overwrite'])).stdout).toContain('is an older file');
  expect(readFileSync(at('none.gguf'), 'utf8')).toBe('older');
});

test('a dry run estimates, and writes nothing', async () => {
  const events = await run([...argsOf('dry/a.gguf'), '--dry-run']);
  expect(events.find((event) => event.type === 'estimate')?.seconds).toBeGreaterThan(0);
  expect(existsSync(at('dry'))).toBe(false);
});

test('invalid arguments are refused before any work', async () => {
  const other = 'fixtures/published/lfm2';
  await mustRunQuantd(['quantize', other, '--type=Q4_0', '--out', at('lfm2.gguf')]);
  writeFileSync(at('foreign.gguf'), 'not ours');
  writeFileSync(at('short.txt'), 'A few words. '.repeat(30));
  const mistakes = {
    'QD-5312': argsOf('a.gguf', made('Q2_K'), 'fixtures/tiny-gemma4'),
    'QD-5321': argsOf('a.gguf', at('lfm2.gguf'), other),
    'QD-5322': [...argsOf('a.gguf'), '--calibration', at('short.txt')],
    'QD-5323': [...argsOf('made/m-Q2_K.gguf'), '--overwrite'],
    'QD-5324': argsOf('a.gguf', made('BF16'), made('Q2_K')),
    'QD-6001': [...argsOf('tuned.gguf'), '--steps=3'],
    'QD-6002': argsOf('foreign.gguf'),
  };
  for (const [code, args] of Object.entries(mistakes)) {
    const events = parseEvents(await runQuantd(args));
    expect(events.at(-1)).toMatchObject({ type: 'fault', code });
    expect(events.filter(({ stage }) => stage === 'measure')).toEqual([]);
  }
});

test.each([
  ['chat_template.jinja', () => '{% for m in messages %}{{ m.content }} {% endfor %}'],
  [
    'config.json',
    (path: string) =>
      JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), rms_norm_eps: 0.01 }),
  ],
])('refuses an existing output before any work if %s has changed', async (name, edit) => {
  const source = at(`edited-${name}`);
  cpSync(join(root, SOURCE), source, { recursive: true });
  writeFileSync(join(source, name), edit(join(source, name)));
  const events = parseEvents(await runQuantd(argsOf('tuned.gguf', made('Q2_K'), source)));
  expect(events.at(-1)).toMatchObject({ type: 'fault', code: 'QD-6001' });
  expect(events.filter(({ stage }) => stage === 'measure')).toEqual([]);
});

describe('tuning gives identical output', () => {
  const expectSame = (out: string): void =>
    expect(digestOf(at(out))).toBe(digestOf(at('tuned.gguf')));
  const isPast = (step: number) => (event: RunEvent) =>
    event.type === 'held-out' && event.step >= step;

  test('with the scalar kernels', async () => {
    await run([...argsOf('scalar.gguf'), '--solo'], { environment: { QUANTD_ISA: 'scalar' } });
    expectSame('scalar.gguf');
  });

  test('after a kill, and at once when the command is repeated', async () => {
    const data = at('killed');
    const daemon = await startDaemon(['up', '--listen', '127.0.0.1:0'], { data });
    const running = startRun(argsOf('resumed.gguf'), data);
    await running.until(isPast(3));
    process.kill(daemon.pid, 'SIGKILL');
    await running.done.catch(() => undefined);
    const resumed = [...running.events, ...(await run(argsOf('resumed.gguf'), { data }))];
    expect(JSON.stringify(resumed)).toMatch(/resuming after step \d/);
    expectSame('resumed.gguf');
    const again = await run(argsOf('resumed.gguf'), { data });
    expect(again.filter(({ type }) => type === 'held-out')).toEqual([]);
    expect(tunedOf(again)?.tuned).toEqual(tunedOf(alone)?.tuned);
    expect(readdirSync(join(data, 'measurements'))).toEqual([]);
    const overwritten = await run([...argsOf('resumed.gguf'), '--overwrite'], { data });
    expect(overwritten.some(isPast(12))).toBe(true);
    expectSame('resumed.gguf');
  });

  test('when repeated without the cached result', async () => {
    const events = await run([...argsOf('tuned.gguf'), '--score-chunks=0']);
    expect(events.find((event) => event.type === 'copied')?.sha256).toBe(PINNED_TUNING.sha256);
  });

  soakTest('on three machines, of which one is killed', async () => {
    const nas = await startCoordinator(scratch.path);
    const workers = await startWorkers(scratch.path, nas, [{ name: 'a' }, { name: 'b' }]);
    const running = startRun(argsOf('pooled.gguf'), nas.data);
    await running.until(isPast(3));
    const [name] = stagesOf(running.events).flatMap(({ names }) => names);
    process.kill(workers[name === 'a' ? 0 : 1]?.pid ?? Number.NaN, 'SIGKILL');
    await running.done;
    expect(JSON.stringify(running.events)).toContain(`${name} no longer takes part`);
    expect(stagesOf(running.events).flatMap(({ names }) => names)).toEqual([
      name === 'a' ? 'b' : 'a',
    ]);
    expectSame('pooled.gguf');
  });

  test('from a hub, through the library', async () => {
    const hub = await startHub(
      await directoryRepository(join(root, SOURCE), { name: 'org/model' }),
      await directoryRepository(at('made'), { name: 'org/ggufs' }),
    );
    vi.stubEnv('HF_ENDPOINT', hub.url);
    try {
      const { tune }: { tune: typeof libraryTune } = await import(libraryScript);
      const how = { steps: 12, ctx: TEXT.ctx, scoreChunks: TEXT.chunks, data: at('library') };
      const result = await tune('org/model', {
        ...how,
        file: 'org/ggufs/m-Q2_K.gguf',
        out: at('hub.gguf'),
      });
      expect(result.files.map(({ sha256 }) => sha256)).toEqual([digestOf(at('tuned.gguf'))]);
      expect(result.after?.kld).toEqual(scoresOf(alone)[1]?.all.kld);
    } finally {
      vi.unstubAllEnvs();
      await hub.close();
    }
  });

  test('in the parts of a split file', async () => {
    await mustRunQuantd(['split', made('Q2_K'), '--out', at('part'), '--split-max-tensors=16']);
    const [first = ''] = readdirSync(scratch.path).filter((name) => /^part-00001/.test(name));
    const { path = '' } = tunedOf(await run(argsOf('parts.gguf', at(first)))) ?? {};
    expect(path).toMatch(/parts-00001-of-0000[2-9]\.gguf$/);
    expect(await rescore(path)).toEqual(scoresOf(alone)[1]?.all);
    expect((await score(path))[0]?.all).toEqual((await score(at('tuned.gguf')))[0]?.all);
  });
});

soakTest('a worker shows its layers, rejoins after a restart, and can leave', async () => {
  const nas = await startCoordinator(scratch.path);
  const joining = ['join', nas.token, '--name', 'tower', '--threads', '1'];
  const data = at('tower');
  const first = await startDaemon(joining, { data });
  await untilConnected(nas, ['tower']);
  // The test ends long before the tuning. A short text keeps the source's pass short.
  writeFileSync(
    at('text.txt'),
    readFileSync(join(root, 'fixtures/evaluation.txt'), 'utf8').slice(0, 5000),
  );
  const running = startRun(
    [...argsOf('long/a.gguf'), '--steps=4096', '--calibration', at('text.txt')],
    nas.data,
  );
  running.done.catch(() => undefined);
  const expectTuning = async (): Promise<void> => {
    const helps = async () => (await new Client(join(data, 'api.sock')).status())?.helps;
    await expect
      .poll(helps, { timeout: 60_000 })
      .toMatchObject([{ tunedLayers: expect.any(Number) }]);
  };
  await expectTuning();
  const coordinator = new Client(join(nas.data, 'api.sock'));
  const standing = async () => {
    const { machines } = (await coordinator.ask('GET', '/v1/overview')) as Overview;
    return machines.find(({ name }) => name === 'tower')?.why;
  };
  await expect.poll(standing, { timeout: 60_000 }).toMatch(/^tuning layers|chunk to tune$/);

  const untilNotice = (text: string) =>
    running.until((event) => event.type === 'notice' && event.text.includes(text));
  process.kill(first.pid, 'SIGKILL');
  await untilNotice('tower no longer takes part');
  const second = await startDaemon(joining, { data });
  await expectTuning();
  await mustRunQuantd(['leave', '--after-task'], second);
  await untilNotice('it leaves the cluster after its tasks');
  await nas.stop();
});
