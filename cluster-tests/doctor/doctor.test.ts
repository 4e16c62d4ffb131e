/**
 * Goal: a healthy machine has six lines, a failed run says what the checks find, a report has no secret.
 *
 * @module-tag long
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import * as hubProbes from '../../daemon/adapters/hub/probe-hub.ts';
import { PROBED_FILE } from '../../daemon/adapters/hub/probe-hub.ts';
import { checkHub } from '../../daemon/doctor/hub.ts';
import { type DoctorRequest, problems } from '../../proto/reports/doctor.ts';
import { MockOllama } from '../import/mock-ollama.ts';
import { root } from '../support/built.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { memoryRepository } from '../support/hub/repository.ts';
import { Patient } from './patient.ts';

async function withHub(): Promise<[Patient, LoopbackHub]> {
  const [patient, hub] = await Promise.all([Patient.make(), startHub()]);
  onTestFinished(() => hub.close());
  patient.profile = `export HF_HUB_OFFLINE=0 HF_ENDPOINT=${hub.url}`;
  return [patient, hub];
}

test('every problem has a test that triggers it, and an entry in the manual', () => {
  const read = (...path: string[]): string => readFileSync(join(root, ...path), 'utf8');
  const folder = 'cluster-tests/doctor';
  const tests = readdirSync(join(root, folder)).map((name) => read(folder, name));
  for (const problem of Object.keys(problems)) {
    expect(new RegExp(`[ ']${problem}'?:\\s`).test(tests.join()), problem).toBe(true);
    expect(read('docs/errors.md').includes(`\`${problem}\``), problem).toBe(true);
  }
});

async function withOllama(patient: Patient): Promise<MockOllama> {
  const ollama = new MockOllama();
  patient.profile += `\nexport OLLAMA_HOST=${await ollama.listen()}`;
  onTestFinished(() => ollama.close());
  return ollama;
}

test('reports an outdated or stopped Ollama, but not a missing one', async () => {
  const patient = await Patient.make();
  const ollama = await withOllama(patient);
  ollama.reset({ version: '0.3.0' });
  await patient.finds('ollama', { 'ollama-old': /0\.3\.0.*upgrade/ });
  ollama.close();
  await patient.finds('ollama', { 'ollama-stopped': /ollama serve/ });
  patient.profile = 'PATH=$HOME/bin';
  await patient.finds('ollama', {});
});

test('the source of a finished run is a cache, not a problem', async () => {
  const patient = await Patient.make();
  for (const file of ['temporary', 'cached', 'files/weights'])
    patient.write(
      `it's data/hub/org--model/${'a'.repeat(40)}/${file}`,
      file.endsWith('weights') ? 'x' : '',
    );
  const { stdout } = await patient.type('quantd doctor disk --json');
  expect(stdout).toContain('of downloads are cached');
  expect(stdout).not.toContain('left-overs');
});

test('on a healthy machine, prints seven lines and changes nothing', async () => {
  const [patient, hub] = await withHub();
  await withOllama(patient);
  hub.rule({ at: 'hub', path: 'whoami', trouble: { kind: 'text', text: '{}' } });
  patient.write('bin/llama-cli', '#!/bin/sh\necho "version: 7 (abc)" >&2');
  // Not among temporary files, which may be in memory.
  const data = `/var/tmp/quantd-doctor-${process.pid}`;
  const line = `HF_TOKEN=${TOKEN} quantd doctor --data ${data} && test ! -e ${data}`;
  const { code, stdout } = await patient.type(line);
  const lines = [
    /machine .*self-test passed/,
    /gpu .*(no card is used|self-test passed)/,
    /disk .* free/,
    /cluster .*alone/,
    /hub .*accepts the token/,
    /llama.cpp +version 7/,
    /ollama +version 0.33.0/,
  ];
  expect(stdout.trimEnd().split('\n')).toEqual(
    lines.map(({ source }) => expect.stringMatching(`^ok +${source}`)),
  );
  expect(code).toBe(0);
  expect(hub.asked).toMatchObject([{ authorization: `Bearer ${TOKEN}` }, { method: 'HEAD' }]);
  expect(readdirSync(patient.home)).toEqual(['bin']);
});

test('reports a rejected token, clock skew and an unreachable hub', async () => {
  const [patient, hub] = await withHub();
  await patient.finds('hub', { 'token-refused': /create a new token/ }, 'export HF_TOKEN=hf_old');
  patient.write('.cache/huggingface/token', 'hf_old');
  const headers = { date: new Date(Date.now() + 3_600_000).toUTCString() };
  hub.rule({ at: 'hub', path: 'whoami', trouble: { kind: 'status', status: 401, headers } });
  await patient.finds('hub', { clock: /60 minutes behind.*set-ntp/ });
  // This hub is a mirror, which does not get the login.
  expect(hub.asked.findLast(({ url }) => url.includes('whoami'))?.authorization).toBeUndefined();
  await hub.close();
  await patient.finds('hub', { 'hub-unreachable': /ECONNREFUSED.*HF_ENDPOINT/ });
});

test('reports an expired login', async () => {
  const probes = [
    vi.spyOn(hubProbes, 'probeHub').mockResolvedValue({ url: '', status: 401, aheadSeconds: 0 }),
    vi.spyOn(hubProbes, 'probeStorage').mockResolvedValue(undefined),
  ];
  onTestFinished(() => {
    for (const probe of probes) probe.mockRestore();
  });
  const request = { hub: { token: 'hf_old', login: 'token' } } as DoctorRequest;
  const hints: Record<string, string | undefined> = {};
  for await (const { problem, hint } of checkHub(request)) if (problem) hints[problem] = hint;
  expect(hints).toEqual({ 'login-expired': expect.stringContaining('hf auth login') });
});

test('names a storage host that refuses, although the hub answers', async () => {
  const [patient, hub] = await withHub();
  hub.serve(memoryRepository({ [PROBED_FILE.file]: 'weights' }, { name: PROBED_FILE.repository }));
  hub.rule({ at: 'storage', path: '', trouble: { kind: 'status', status: 403 } });
  await patient.finds('hub', { 'storage-unreachable': /status 403.*must allow 127.0.0.1:\d+/ });
  expect((await patient.type('quantd doctor hub')).stdout).toMatch(/^ok .*serves its files/);
});

test("a failed run prints doctor's findings, and its report contains no secrets", async () => {
  const [patient, hub] = await withHub();
  const secrets = [
    'token-of-a-mirror',
    'my-diary',
    'web-hook',
    'p4ssw0rd',
    'qd1abcdefghij0123456789',
  ];
  const [token, text, hook, password, invite] = secrets;
  patient.profile += ` HF_TOKEN=${token}`;
  const make = `--type Q4_K_M --out out --notify 'true ${hook}'`;
  const refused = await patient.type(`quantd quantize org/model ${make}`);
  expect(refused.stderr).toMatch(/^error\[QD-2506.*quantd doctor found:\nfault +hub .*token/s);
  expect(hub.asked.at(-2)?.url).toContain('whoami');
  patient.write(`${text}.txt`, 'Dear diary');
  const source = join(root, 'fixtures/tiny-gemma4-k');
  const short = await patient.type(`quantd quantize ${source} ${make} --calibration ${text}.txt`);
  expect(short.stderr).toContain(text);
  expect(short.stderr).not.toContain('doctor');
  // A plan leaves no record, and a name may be short.
  const chat = JSON.stringify({ messages: [{ role: 'user', content: 'Dear diary. '.repeat(40) }] });
  patient.write('x.js', chat);
  const plan = await patient.type(
    `quantd plan ${source} --type Q4_0 -c 16 --calibration x.js --verbose`,
  );
  expect(plan.stdout).toContain('x.js contains conversations');
  const score = await patient.type(`quantd score ${source} f.gguf --text /letters/${text}-2.txt`);
  expect(score.stderr).toContain('/letters');
  const logged = await patient.type('quantd logs');
  expect(logged.stdout).toContain('… contains conversations');
  for (const name of [text, 'x.js', '/letters']) expect(logged.stdout).not.toContain(name);
  const crash = `crash \u001b[2J ${token} http://me:x@${password}@proxy ${patient.home}/a ${invite} ${text}-2.txt`;
  patient.write("it's data/daemon.err", crash);

  const { stdout } = await patient.type('quantd bugreport --out report.txt');
  expect(stdout).toMatch(/^The report contains:.*the end of the log +\d+ lines.*\nwrote /s);
  const report = readFileSync(join(patient.home, 'report.txt'), 'utf8');
  expect(report).toMatch(/fault +hub.*Q4_K_M failed QD-2506.*has ended: QD-84.*crash .* ~\/a/s);
  for (const secret of [...secrets, patient.home, '\u001b']) expect(report).not.toContain(secret);
});
