/**
 * Goal: every kind of request is a run that `runs` lists, `retry` repeats and the next daemon resumes, and whose
 * record keeps no token after its end.
 * Method: a command of each kind fails, is retried while the hub is down, and loses its daemon. The source is private.
 *
 * @module-tag long
 */

import { randomUUID } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { TOKEN } from '../support/hub/loopback-hub.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import { mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { Publisher, SOURCE, tinyFiles } from '../update/publisher.ts';

const PLAIN = ['--type', 'Q4_0', '--calibration', 'none', '--no-score'];
const SHORT = ['--chunks', '2', '--ctx', '32'];
// `verify` does not wait for other runs, and two runs cannot download the same repository.
const MIRROR = 'test-org/mirror';
const WAITING = { timeout: 60_000, interval: 100 };

/** The compiler asks for a command of each kind. */
function listCommands({ path, hubOptions }: Publisher): Record<RunRequest['kind'], string[]> {
  const at = (name: string): string => join(path, name);
  const out = (name: string): string[] => ['--out', at(name)];
  const gguf = at('first/tiny-GGUF/tiny-Q4_0.gguf');
  const training = ['--steps', '1', '--ctx', '32', '--score-chunks', '0'];
  const withHub = (...args: string[]): string[] => [...args, ...hubOptions];
  return {
    quantize: withHub('quantize', SOURCE, '--type', 'Q8_0', ...out('quantized')),
    release: withHub('release', SOURCE, ...PLAIN, '--publish', 'me/new', ...out('new')),
    update: withHub('update', 'me/second', '--add', 'Q8_0', '--yes', ...out('updated')),
    reproduce: withHub('reproduce', 'me/first', ...out('rebuilt')),
    publish: withHub('publish', at('copy'), '--repo', 'me/copy', '--yes'),
    verify: withHub('verify', 'me/first', '--download', '--source', MIRROR),
    tune: withHub('tune', SOURCE, gguf, ...training, ...out('tuned.gguf')),
    imatrix: withHub('imatrix', SOURCE, ...SHORT, ...out('imatrix.gguf')),
    score: withHub('score', SOURCE, gguf, ...SHORT),
    convert: withHub('convert', SOURCE, '--type', 'BF16', ...out('converted.gguf')),
    // These use no hub, and fail because their file is missing.
    split: ['split', at('late/whole.gguf'), '--split-max-tensors', '1000', ...out('split/part')],
    merge: ['merge', at('late/part-00001-of-00001.gguf'), ...out('merged/one.gguf')],
    retouch: ['retouch', at('late/whole.gguf'), '--name', 'New', ...out('retouched/one.gguf')],
  };
}

test('a run of every kind is listed, retried and resumed, and then forgets its token', async () => {
  const me = await Publisher.start(false);
  onTestFinished(() => me.close());
  const { data, hub } = me;
  const run = (...args: string[]) => mustRunQuantd(args, { data });
  for (const name of [SOURCE, MIRROR])
    hub.serve(memoryRepository(tinyFiles(), { name, access: 'private' }));
  const folder = join(me.at('first'), 'tiny-GGUF');
  await me.run(['release', SOURCE, ...PLAIN, '--out', me.at('first')]);
  cpSync(folder, me.at('copy'), { recursive: true });
  for (const name of ['me/first', 'me/second'])
    await me.run(['publish', folder, '--repo', name, '--yes']);
  const listRuns = async () => parseEvents(await run('runs', '--all', '--json')).slice(3);
  const listStates = async () => (await listRuns()).map(({ kind, state }) => `${kind} ${state}`);
  const runs = join(data, 'runs');
  const countTokens = (): number =>
    readdirSync(runs).filter((name) => readFileSync(join(runs, name)).includes(TOKEN)).length;
  const answerWith = (status: number): void => {
    hub.calm();
    hub.rule({ at: 'hub', path: '/', times: 1e6, trouble: { kind: 'status', status } });
  };

  const commands = listCommands(me);
  const kinds = Object.keys(commands);
  answerWith(403);
  for (const args of Object.values(commands)) await runQuantd(args, { data });
  expect(await listStates()).toEqual(kinds.map((kind) => `${kind} failed`));
  expect(countTokens()).toBe(0);

  const whole = join(me.at('late'), 'whole.gguf');
  cpSync(join(folder, 'tiny-Q4_0.gguf'), whole);
  const part = ['--split-max-tensors', '1000', '--out', join(me.at('late'), 'part')];
  await mustRunQuantd(['split', whole, ...part]);
  answerWith(503);
  await run('retry', '--failed', '--detach', '--hub-token-file', join(me.path, 'token'));
  process.kill((await findDaemon(data))?.status.pid ?? expect.fail('no daemon'), 'SIGKILL');
  await vi.waitFor(async () => expect(await findDaemon(data)).toBeUndefined(), WAITING);
  expect(countTokens()).toBe(
    Object.values(commands).filter((args) => args.includes(hub.url)).length,
  );
  // As if the kill had come during a write.
  writeFileSync(join(runs, `.quantd-${randomUUID()}.tmp`), TOKEN);

  hub.calm();
  await run('inspect', whole);
  await vi.waitFor(async () => expect((await findDaemon(data))?.status.runs).toEqual([]), WAITING);
  const reasons = (await listRuns()).flatMap(({ why }) => why ?? []).join('\n');
  expect(await listStates(), reasons).toEqual(kinds.map((kind) => `${kind} done`));
  expect(countTokens()).toBe(0);
});
