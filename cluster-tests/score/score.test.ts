/**
 * Goal: `quantd score` tells how far a file is from its source, wherever both lie and whoever computes.
 * Method: whole processes on small models; llama.cpp's logits are the oracle.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { whyNoOracle } from '../oracle/llama.ts';
import { root } from '../support/built.ts';
import { type Daemon, endDaemons } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { startCoordinator, startWorkers } from '../support/imatrix-run.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { besideLlama, isFar, scoresOf } from './llama-score.ts';

const SOURCE = 'fixtures/published/qwen3-moe';
// Two groups.
const TEXT = { chunks: 18, ctx: 64 };
const SHORT = ['--chunks', String(TEXT.chunks), '--ctx', String(TEXT.ctx)];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let alone: EventOf<'score'>[];
let printed: string;
const at = (name: string): string => join(scratch.path, name);
const file = (type: string, name = 'm'): string => at(`made/${name}-${type}.gguf`);
const figuresOf = (scores: readonly EventOf<'score'>[]): object[] =>
  scores.map(({ all, kinds }) => ({ all, kinds }));

async function quantize(source: string, name: string, ...more: string[]): Promise<string> {
  const args = ['--type', 'BF16,Q3_K_M', '--name', name, '--out', at('made')];
  return (await mustRunQuantd(['quantize', source, ...args, ...more])).stdout;
}

async function score(...args: string[]): Promise<EventOf<'score'>[]> {
  return scoresOf(parseEvents(await mustRunQuantd(['score', ...SHORT, ...args, '--json'])));
}

beforeAll(async () => {
  scratch = await makeScratch('score');
  printed = await quantize(SOURCE, 'm', '--tensor-type', 'ffn_up_exps=q5_1');
  alone = await score(SOURCE, file('BF16'), file('Q3_K_M'));
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('quantizing without an imatrix prints what an imatrix would gain', () => {
  expect(printed).toMatch(/halve the error of Q3_K_M\n.*\n.*--calibration default.*about \d/);
});

test('an unquantized file scores 0', () => {
  const zero = { value: 0, error: 0 };
  expect(alone[0]?.all).toMatchObject({
    tokens: 18 * 31,
    kld: zero,
    lnPplRatio: zero,
    sameTop: { value: 1 },
  });
  expect(alone[1]?.all.kld.value).toBeGreaterThan(0);
});

describe.skipIf(whyNoOracle() !== undefined)("compared with llama.cpp's logits", () => {
  test('scores match for experts of two types', async () => {
    const figures = await besideLlama(file('BF16'), alone.slice(1), TEXT);
    expect(figures).toHaveLength(7 * 5);
    expect(figures.filter(isFar)).toEqual([]);
  });

  test('--round-activations adds the error that a CPU adds', async () => {
    const [source, type] = ['fixtures/tiny-gemma4', 'Q8_0'];
    await mustRunQuantd([
      'quantize',
      source,
      '--type',
      `BF16,${type}`,
      '--name=g',
      '--out',
      at('made'),
    ]);
    const scores = [
      ...(await score(source, file(type, 'g'))),
      ...(await score(source, file(type, 'g'), '--round-activations')),
    ];
    const figures = await besideLlama(file('BF16', 'g'), scores, TEXT, 'as they are');
    // Single tokens differ, since the last bit of an activation can decide how it is rounded.
    const [exact, rounded] = figures
      .filter(({ what }) => what.endsWith('all kldMedian'))
      .map(({ ours, theirs, error }) => Math.abs(ours - theirs) / error);
    expect(exact).toBeGreaterThan(4);
    expect(rounded).toBeLessThan(4);
  });

  test('scores match with soft-capped logits, per-layer inputs and long chunks', async () => {
    await quantize('fixtures/tiny-gemma4-e', 'e');
    const scores = await score(
      'fixtures/tiny-gemma4-e',
      file('Q3_K_M', 'e'),
      '--chunks=2',
      '--ctx=300',
    );
    const figures = await besideLlama(file('BF16', 'e'), scores, { chunks: 2, ctx: 300 });
    expect(figures.filter(isFar)).toEqual([]);
  });
});

test('--round-activations does not affect an unquantized file, and its scores are stored separately', async () => {
  const [whole, rounded] = await score(SOURCE, file('BF16'), file('Q3_K_M'), '--round-activations');
  expect(whole?.all.kld.value).toBe(0);
  expect(rounded?.all.kld.value).not.toBe(alone[1]?.all.kld.value);
});

test("each of the user's texts has a row", async () => {
  const messages = [{ role: 'user', content: 'How far is it?' }];
  writeFileSync(at('chats.jsonl'), `${JSON.stringify({ messages })}\n`.repeat(99));
  const texts = ['--text', `${at('chats.jsonl')},LICENSE`, '--chunks=2', '--ctx=32'];
  const { stdout } = await mustRunQuantd(['score', SOURCE, file('Q3_K_M'), ...texts]);
  expect(stdout).toMatch(/60 tokens\n.*\n {2}chats.jsonl .*±.*\n {2}LICENSE .*\n {2}all /);
});

test('refuses a file made from a different model', async () => {
  const run = await runQuantd(['score', 'fixtures/tiny-gemma4', file('Q3_K_M')]);
  expect(run.stderr).toContain('QD-5312');
});

test("a damaged file is reported, and the next run reuses the source's forward pass", async () => {
  const bytes = readFileSync(file('Q3_K_M'));
  writeFileSync(at('damaged.gguf'), bytes.fill(255, bytes.length - 4096));
  const args = ['score', SOURCE, ...SHORT];
  const { stderr } = await runQuantd([...args, at('damaged.gguf')], { data: at('data') });
  expect(stderr).toMatch(/QD-5105.*a weight is infinite.*\n.*damaged.gguf/);
  const events = parseEvents(
    await mustRunQuantd([...args, file('Q3_K_M'), '--json'], { data: at('data') }),
  );
  const [, begun] = events.filter(({ stage }) => stage === 'score');
  expect(begun?.['bytesDone']).toBe(Number(begun?.['bytesTotal']) / 2);
  expect(figuresOf(scoresOf(events))).toEqual(figuresOf(alone.slice(1)));
});

describe('on a cluster', () => {
  let nas: Daemon;
  let hub: LoopbackHub;
  const run = async (...args: string[]): Promise<readonly RunEvent[]> => {
    const running = startRun([...args, '--json'], nas.data, { HF_ENDPOINT: hub.url });
    await running.done;
    return running.events;
  };
  beforeAll(async () => {
    hub = await startHub(
      await directoryRepository(join(root, SOURCE), { name: 'org/model' }),
      await directoryRepository(at('made'), { name: 'org/ggufs' }),
    );
    nas = await startCoordinator(scratch.path);
    await startWorkers(scratch.path, nas, [{ name: 'a' }, { name: 'b', threads: 2 }]);
  });
  afterAll(() => hub.close());

  test('files on a hub are scored once, with the same results as on one machine', async () => {
    const args = ['score', 'org/ggufs/m-BF16.gguf', 'org/ggufs/m-Q3_K_M.gguf', ...SHORT];
    const events = await run(...args);
    expect(figuresOf(scoresOf(events))).toEqual(figuresOf(alone.slice(1)));
    expect(events.filter(({ type }) => type === 'measured')).toHaveLength(2);
    const again = await run(...args);
    expect(figuresOf(scoresOf(again))).toEqual(figuresOf(alone.slice(1)));
    expect(again.filter(({ type }) => type === 'measured')).toEqual([]);
    expect(readdirSync(join(nas.data, 'measurements'))).toEqual([]);
  });

  test('a release scores parts stored on other machines, and one machine reproduces it', async () => {
    const args = [
      'release',
      'org/model',
      '--type',
      'Q8_0,Q4_0',
      '--calibration=none',
      '--split-max-tensors=20',
      '--score-chunks=2',
      '--leave',
      '--out',
      at('out'),
    ];
    const estimate = (await run(...args, '--dry-run')).find((event) => event.type === 'estimate');
    expect(estimate?.stages.at(-1)).toEqual({ stage: 'score', seconds: expect.any(Number) });
    const scores = figuresOf(scoresOf(await run(...args)));
    const path = at('out/model-GGUF/quantd.lock.json');
    const { outputs } = lockFile.parse(JSON.parse(readFileSync(path, 'utf8'))).lock;
    expect(scores).toHaveLength(2);
    expect(outputs.flatMap((output) => output.score ?? [])).toEqual(scores);
    expect(readdirSync(at('out/model-GGUF'))).toContain('quality.svg');
    await mustRunQuantd(['reproduce', path, '--source', SOURCE]);
  });
});
