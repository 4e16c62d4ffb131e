/** Goal: what others fetch is the program that runs here, whole, and nothing else is served. */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { entries } from 'tar';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { packOwn } from './own-package.ts';
import { PackageServer } from './package-server.ts';

const build = { version: '1.2.3', commit: '0123456' };
const NAME = ['quantd', 'node'].join('.');
const addon = `prebuilds/${process.platform}-${process.arch}/${NAME}`;
const SCRIPTS = ['cli/installer/install.ps1', 'cli/installer/install.sh'];
const log = { hasMessages: false, write: () => undefined };
let home: string;

/** An installed package with these files beside its description. */
function install(folder: string, files: readonly string[], of: object = build): void {
  const description = JSON.stringify({ name: 'quantd', build: of });
  for (const file of ['package.json', ...SCRIPTS, ...files]) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), file === 'package.json' ? description : file);
  }
}

async function namesIn(bytes: Uint8Array): Promise<string[]> {
  const names: string[] = [];
  for await (const { path, type } of entries(bytes)) if (type === 'File') names.push(path);
  return names.sort();
}

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), 'quantd-package-'));
});
afterEach(() => rmSync(home, { recursive: true }));

test('packs the running build, including locally built kernels', async () => {
  const built = ['build/cli.mjs', `build/kernels/${NAME}`, 'build/kernels/quantd.json'];
  install(home, built);
  const own = await packOwn(join(home, 'build'), build);
  expect(own?.name).toBe('quantd-1.2.3.tgz');
  const expected = ['build/cli.mjs', ...SCRIPTS, 'package.json', addon].map(
    (name) => `package/${name}`,
  );
  expect(await namesIn(own?.bytes ?? new Uint8Array())).toEqual(expected);
  expect(own?.sha256).toBe((await packOwn(join(home, 'build'), build))?.sha256);

  // Those that came along are for more machines than those that were built here.
  install(home, [...built, addon, `prebuilds/linux-other/${NAME}`]);
  const whole = await packOwn(join(home, 'build'), build);
  expect(await namesIn(whole?.bytes ?? new Uint8Array())).toHaveLength(6);
});

test('a checkout offers a package only if it was built from the same commit', async () => {
  writeFileSync(join(home, 'package.json'), '{"name":"quantd"}');
  expect(await packOwn(join(home, 'build'), build)).toBeUndefined();
  install(join(home, 'build/package'), ['build/cli.mjs'], { ...build, commit: '7654321' });
  expect(await packOwn(join(home, 'build'), build)).toBeUndefined();
  install(join(home, 'build/package'), ['build/cli.mjs']);
  expect(await packOwn(join(home, 'build'), build)).toBeDefined();
});

test('the server serves only the package and its scripts, and only on the current addresses', async () => {
  const bytes = new TextEncoder().encode('a tarball');
  const sha256 = createHash('sha256').update(bytes).digest('hex');
  const templates = { 'install.sh': "package_url=''", 'install.ps1': "$package_sha256=''" };
  const server = new PackageServer({ name: 'quantd-1.2.3.tgz', bytes, sha256, templates }, log);
  await server.follow(['127.0.0.1'], 0);
  const { url = '', scripts } = server.view('127.0.0.1') ?? {};
  expect(url).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/quantd-1\.2\.3\.tgz$/);
  expect(await (await fetch(url)).text()).toBe('a tarball');
  for (const [script, text] of [
    [scripts?.sh, `package_url=${url}`],
    [scripts?.powerShell, `$package_sha256='${sha256}'`],
  ] as const) {
    expect(await (await fetch(script?.url ?? '')).text()).toBe(text);
    expect(script?.sha256).toBe(createHash('sha256').update(text).digest('hex'));
  }
  expect((await fetch(new URL('/package.json', url))).status).toBe(404);
  expect((await fetch(url, { method: 'POST', body: 'x' })).status).toBe(404);
  // Another program may have the port.
  const second = new PackageServer({ name: 'other.tgz', bytes, sha256, templates }, log);
  await second.follow(['127.0.0.1'], Number(new URL(url).port));
  expect(await (await fetch(second.view('127.0.0.1')?.url ?? '')).text()).toBe('a tarball');
  for (const each of [server, second]) await each.follow([], 0);
  expect(server.view('127.0.0.1')).toBeUndefined();
  await expect(fetch(url)).rejects.toThrow();
});

test('downloads that have stalled do not keep others out', async () => {
  const templates = { 'install.sh': 'a script', 'install.ps1': '' };
  const served = { name: 'large.tgz', bytes: new Uint8Array(32 * 2 ** 20), sha256: '', templates };
  const server = new PackageServer(served, log, 200);
  await server.follow(['127.0.0.1'], 0);
  const url = new URL(server.view('127.0.0.1')?.scripts?.sh.url ?? '');
  const stalled = Array.from({ length: 16 }, () => connect(Number(url.port), url.hostname));
  for (const socket of stalled) {
    socket.on('error', () => undefined).pause();
    socket.write('GET /large.tgz HTTP/1.1\r\nHost: test\r\n\r\n');
  }
  await Promise.all(stalled.map((socket) => socket.connecting && once(socket, 'connect')));
  await expect.poll(async () => (await fetch(url)).text(), { timeout: 10_000 }).toBe('a script');
  for (const socket of stalled) socket.destroy();
  await server.follow([], 0);
});
