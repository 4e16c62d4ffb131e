/**
 * Goal: what the README shows works as it stands there.
 * Method: each of its commands is run, with a small model. real-walkthrough.test.ts checks its transcript.
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { launcher } from '../support/built.ts';
import { connectedNames, endDaemons, startDaemon, untilCluster } from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';

const root = fileURLToPath(new URL('../..', import.meta.url));
const shown = readFileSync(join(root, 'README.md'), 'utf8')
  .split('\n')
  .flatMap((line) => /^ {4}quantd (.*?)(?:\s+#.*)?$/.exec(line)?.[1] ?? [])
  .map((argv) => argv.split(/\s+/));
const hasOwnTest = ([command = '']: readonly string[]): boolean =>
  ['up', 'join', 'publish'].includes(command);

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('readme');
});
afterAll(() => scratch.remove());

const places: Readonly<Record<string, string>> = {
  SOURCE: join(root, 'fixtures/published/smollm'),
  'DIR/MODEL-GGUF': 'DIR/smollm-GGUF',
};

test('the README contains commands to test', () => {
  expect(shown.map(([command]) => command)).toEqual(
    expect.arrayContaining(['quantize', 'up', 'release', 'publish']),
  );
});

test.each(shown.filter((argv) => !hasOwnTest(argv)))('quantd %s %s …', async (...argv) => {
  const brief =
    argv.includes('--best') || argv[0] === 'release' ? ['--chunks', '2', '--ctx', '64'] : [];
  const given = [...argv.map((word) => places[word] ?? word), ...brief];
  const { code, stderr } = await runQuantd(given, { directory: scratch.path });
  expect(code, stderr).toBe(0);
});

test("quantd publish uploads the README's release to a local hub", async () => {
  const hub = await startHub();
  onTestFinished(() => hub.close());
  const environment = { HF_ENDPOINT: hub.url, HF_TOKEN: TOKEN, HF_HOME: join(scratch.path, 'hf') };
  const options = { directory: scratch.path, environment };
  const publish = shown.find(([command]) => command === 'publish') ?? [];
  await mustRunQuantd(
    publish.map((word) => places[word] ?? word),
    options,
  );
  const release = join(scratch.path, places['DIR/MODEL-GGUF'] ?? '');
  const uploaded = hub.uploads.repositories.get('org/name')?.files;
  expect([...(uploaded?.keys() ?? [])]).toEqual(
    expect.arrayContaining(readdirSync(release).filter((file) => /\.(gguf|md|json)$/.test(file))),
  );
  expect(uploaded?.has('quantd.lock.json')).toBe(true);
});

test('machines join by the line that up prints, and quantize as one machine does', async () => {
  const data = join(scratch.path, 'nas');
  // Without threads, the coordinator leaves the work to the other machine.
  const options = ['--listen', '127.0.0.1:0', '--name', 'nas', '--threads', '0'];
  const up = spawn(process.execPath, [launcher, 'up', ...options], {
    env: { ...process.env, NO_COLOR: '1', QUANTD_DATA: data },
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(up, 'close');
  try {
    const printed: string[] = [];
    for await (const line of createInterface({ input: up.stdout })) {
      printed.push(line.trim());
      if (/^ +qd1\S+$/.test(line)) break;
    }
    up.stdout.resume();
    const [, ...args] = printed.find((line) => line.startsWith('quantd join'))?.split(' ') ?? [];
    const input = `${printed.at(-1)}\n`;
    const worker = await startDaemon([...args, '--name', 'spare'], {
      data: join(scratch.path, 'worker'),
      input,
    });
    await untilCluster(worker, (view) => connectedNames(view).includes('nas'), 'connected');

    const quantize = ['quantize', 'fixtures/published/qwen3', '--type', 'Q4_K_M', '--json'];
    const [together, alone] = [join(scratch.path, 'together'), join(scratch.path, 'alone')];
    const { peers } = await startRun([...quantize, '--out', together], data).done;
    expect(peers.some(({ name, units }) => name === 'spare' && units > 0)).toBe(true);
    await mustRunQuantd([...quantize, '--out', alone]);
    expect(digestsOf(together)).toEqual(digestsOf(alone));
  } finally {
    await endDaemons();
    up.kill();
    await closed;
  }
});
