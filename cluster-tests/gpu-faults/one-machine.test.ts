/**
 * Goal: whatever a graphics card does, a run on its machine ends with the bytes of the CPU.
 * Method: a daemon whose kernels miscompute until they report a fault, compared with an ordinary one.
 *
 * @module-tag long
 */

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Daemon, endDaemons, startDaemon } from '../support/cluster.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { BEST, listNotices, listScores, MODEL, readFiles, TEXT } from './commands.ts';
import { FaultyCard } from './faulty-card.ts';

const scratch = await makeScratch('gpu-faults');
const at = (...names: string[]): string => join(scratch.path, ...names);
const card = new FaultyCard(at('card.json'));
const data = at('data');
let daemon: Daemon;

async function startAgain(): Promise<void> {
  const { environment } = card;
  daemon = await startDaemon(['up', '--listen', '127.0.0.1:0'], { data, environment });
}

const best = (out: string): string[] => ['quantize', MODEL, ...BEST, '--out', at(out), '--json'];
const release = (out: string): string[] => [
  ...['release', MODEL, '--type', 'Q4_0_R', ...TEXT, '--no-score', '--out', at(out), '--json'],
];
const clearCaches = () => mustRunQuantd(['clean', '--all', '--yes'], { data });
const named = (out: string) => ({ folder: at(out), name: 'MIXR\\.gguf$' });

let right: Awaited<ReturnType<typeof mustRunQuantd>>;
beforeAll(async () => {
  await startAgain();
  right = await mustRunQuantd(best('right'), { data });
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('without a card nothing is recorded', () => {
  expect(existsSync(join(data, 'undo'))).toBe(false);
  expect(parseEvents(right).at(-1)).not.toHaveProperty('gpu');
});

test('a mismatch during the score replaces the named files of the run, and no others', async () => {
  await clearCaches();
  mkdirSync(at('late'));
  writeFileSync(at('late', 'notes.txt'), 'mine');
  await mustRunQuantd(['quantize', MODEL, '--type', 'Q8_0', '--out', at('late')], { data });
  const others = readFiles(at('late'));
  card.follow({ wrong: ['sums', 'blocks'], once: named('late'), fault: 'mismatch' });
  const run = await mustRunQuantd(best('late'), { data });
  expect(readFiles(at('late'))).toEqual({ ...others, ...readFiles(at('right')) });
  expect(listScores(run)).toEqual(listScores(right));
  expect(listNotices(run)).toContainEqual(expect.stringMatching(/^Test Card: mismatch: .* CPU$/));
  const events = parseEvents(run);
  const digests = events.filter(({ type }) => type === 'imatrix').map(({ sha256 }) => sha256);
  expect(new Set(digests).size).toBe(2);
  expect(events.at(-1)).toMatchObject({ type: 'done', gpu: { name: 'Test Card' } });
  expect(readdirSync(join(data, 'undo'))).toEqual(['counts']);
});

test('a crash of the card is reported, and discards nothing', async () => {
  await clearCaches();
  const once = { folder: at('crash'), name: 'imatrix\\.gguf$' };
  card.follow({ once, fault: 'crash' });
  const run = await mustRunQuantd(best('crash').slice(0, -1), { data });
  expect(readFiles(at('crash'))).toEqual(readFiles(at('right')));
  const text = run.stdout + run.stderr;
  expect(text).toContain('Test Card: crash: the run goes on on the CPU');
  expect(text).toContain('computed on Test Card');
  expect(text).not.toContain('discarded');
});

test('results are discarded although the daemon is killed both before and after the mismatch', async () => {
  await clearCaches();
  card.follow({ wrong: ['sums', 'blocks'], once: named('killed'), kills: true });
  await runQuantd(best('killed'), { data });
  await daemon.ended;
  expect(readFiles(at('killed'))).not.toMatchObject(readFiles(at('right')));

  card.follow({ once: named('killed'), fault: 'mismatch', kills: true });
  // The daemon resumes the run, and may be killed before it has said anything.
  await startAgain().catch(() => undefined);
  await daemon.ended;
  expect(readdirSync(join(data, 'undo'))).toContain('counts');

  card.turnOff();
  await startAgain();
  const run = await mustRunQuantd(best('killed'), { data });
  expect(readFiles(at('killed'))).toEqual(readFiles(at('right')));
  expect(listScores(run)).toEqual(listScores(right));
});

test('reproduce repeats on the CPU what a card has made differently', async () => {
  await clearCaches();
  card.turnOff();
  await mustRunQuantd(release('release'), { data });
  const [name = ''] = readdirSync(at('release'));
  card.follow({ wrong: ['sums', 'blocks'] });
  const reproduce = ['reproduce', at('release', name), '--source', MODEL, '--json'];
  const run = await mustRunQuantd(reproduce, { data });
  expect(listNotices(run)).toContainEqual(expect.stringContaining('the result differs, but'));
  const verdicts = parseEvents(run).filter(
    ({ type }) => type === 'finding' || type === 'reproduced',
  );
  expect(verdicts).toMatchObject([{ isSame: true }]);
  expect(readdirSync(at('release'))).toEqual([name]);
});

soakTest('a release, its update and its replacement end with the lockfile of the CPU', async () => {
  const make = (out: string) => ['release', MODEL, '--name', 'm', ...BEST, '--out', at(out)];
  const update = (out: string) => ['update', at(out, 'm-GGUF'), '--source', MODEL, '--add=Q4_1_R'];
  const replace = (out: string) => [...make(out), '--overwrite'];
  const readLock = (out: string): unknown =>
    JSON.parse(readFileSync(at(out, 'm-GGUF', 'quantd.lock.json'), 'utf8')).lock;
  const steps = [
    [make, { name: 'MIXR\\.gguf$' }],
    [update, { name: 'Q4_1_R\\.gguf$' }],
    [replace, { name: 'MIXR\\.gguf\\.part$', calls: 10 }],
  ] as const;
  for (const [command, once] of steps) {
    card.turnOff();
    await clearCaches();
    await mustRunQuantd([...command('cpu'), '--yes'], { data });
    await clearCaches();
    card.follow({ wrong: ['blocks'], once: { folder: at('card'), ...once }, fault: 'mismatch' });
    const run = await mustRunQuantd([...command('card'), '--yes', '--json'], { data });
    expect(listNotices(run)).toContainEqual(expect.stringContaining('Test Card: mismatch'));
    expect(readLock('card')).toEqual(readLock('cpu'));
    await mustRunQuantd(['verify', at('card', 'm-GGUF')], { data });
  }
});
