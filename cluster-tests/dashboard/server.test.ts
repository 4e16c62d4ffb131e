/**
 * Goal: only who has its address gets anything of the page, and an open page keeps its daemon.
 * Method: plain HTTP requests to daemons of the test's own.
 *
 * @module-tag long
 */

import { existsSync } from 'node:fs';
import { type IncomingMessage, request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { PageAddress } from '../../proto/reports/overview.ts';
import { openPorts } from '../support/cluster.ts';
import { connectQuantd, makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';

const FILES = ['', 'page.js', 'style.css', 'icon.svg'];
const ACTIONS = [
  'cancel/1',
  'continue/1',
  'approve/ab12-cd34',
  'revoke/ab12-cd34',
  'invite',
  'leave',
];
const FORMS = [
  'choose',
  'plan',
  'start',
  'import',
  'folder',
  'token',
  'lan',
  'memory',
  'dismiss',
  'pause',
  'resume',
  'clean',
];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('page-server');
});
afterAll(() => scratch.remove());

function ask(url: string, method = 'GET', headers = {}): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    request(url, { method, headers, agent: false }, resolve).once('error', reject).end();
  });
}

async function statusOf(...asked: Parameters<typeof ask>): Promise<number | undefined> {
  const answer = await ask(...asked);
  answer.destroy();
  return answer.statusCode;
}

test('every route refuses a missing token, a foreign Host and a foreign Origin', async () => {
  const data = join(scratch.path, 'guarded');
  const { client, status, close } = await connectQuantd(data);
  try {
    expect(openPorts(status.pid)).toEqual([]);
    const [url = ''] = (await mustRunQuantd(['dashboard', '--no-open'], { data })).stdout.split(
      '\n',
    );
    const { origin, host, port, pathname } = new URL(url);
    expect(openPorts(status.pid)).toEqual([`tcp 127.0.0.1:${port}`]);
    const addresses = [
      ...[...FILES, 'state', 'setup', 'results', 'failures'].map(
        (path) => ['GET', path, 200] as const,
      ),
      // They get through to the daemon, which has no such run and no cluster.
      ...ACTIONS.map((path) => ['POST', path, 400] as const),
      // They lack a body.
      ...FORMS.map((path) => ['POST', path, 400] as const),
      ...['v1/runs', 'v1/page/environment'].map((path) => ['POST', path, 404] as const),
      ...['v1/status', 'v1/overview', 'nothing'].map((path) => ['GET', path, 404] as const),
    ];
    const nearly = pathname.replace(/.\/$/, (last) => (last === 'a/' ? 'b/' : 'a/'));
    for (const [method, path, code] of addresses) {
      const own = method === 'POST' ? { origin } : {};
      expect(await statusOf(url + path, method, own), path).toBe(code);
      const refused = [
        ...['/', '//', nearly, pathname.slice(0, 9)].map(
          (token) => [origin + token + path, own] as const,
        ),
        ...[
          'foreign.test',
          `foreign.test:${port}`,
          '127.0.0.1:1',
          `127.0.0.1.foreign.test:${port}`,
        ].map(
          (name) =>
            [
              url + path,
              { host: name, ...(method === 'POST' && { origin: `http://${name}` }) },
            ] as const,
        ),
        ...['http://foreign.test', 'null', 'http://127.0.0.1:1', `https://${host}`].map(
          (name) => [url + path, { origin: name }] as const,
        ),
        ...(method === 'POST' ? [[url + path, {}] as const] : []),
      ];
      for (const [address, headers] of refused) {
        const reported = `${method} ${address} ${JSON.stringify(headers)}`;
        expect(await statusOf(address, method, headers), reported).toBe(403);
      }
    }

    const answers = await Promise.all(FILES.map((path) => ask(url + path)));
    const policy = answers[0]?.headers['content-security-policy'];
    expect(policy).toMatch(/^default-src 'none'(; [a-z-]+ '(self|none)')+$/);
    const packed = await Promise.all(answers.map(async (one) => gzipSync(await text(one)).length));
    expect(packed.reduce((sum, bytes) => sum + bytes)).toBeLessThanOrEqual(60_000);

    // What a browser gets as an argument leads to the page once.
    const { once } = (await client.ask('POST', '/v1/page', {})) as PageAddress;
    expect(once).not.toBe(url);
    expect((await ask(once)).resume().headers.location).toBe(pathname);
    expect(await statusOf(once)).toBe(403);

    const other = await connectQuantd(join(scratch.path, 'other'));
    const taken = await runQuantd(['dashboard', '--port', port], {
      data: other.status.dataDirectory,
    });
    await other.close();
    expect(taken).toMatchObject({ code: 3, stderr: expect.stringContaining('QD-7005') });
  } finally {
    await close();
  }
});

test('an open page keeps the daemon running, and the next daemon continues serving it', async () => {
  const data = join(scratch.path, 'idle');
  const first = await connectQuantd(data, ['--idle', '3']);
  const { url } = (await first.client.ask('POST', '/v1/page', {})) as PageAddress;
  (await ask(`${url}state`)).on('error', () => undefined).resume();
  await delay(5000);
  expect(await statusOf(url)).toBe(200);
  await first.close();

  const second = await connectQuantd(data, ['--idle', '3']);
  expect(await statusOf(`${url}state`)).toBe(200);
  await expect.poll(() => existsSync(join(data, 'api.sock')), { timeout: 30_000 }).toBe(false);
  await second.close();
  expect(existsSync(join(data, 'page'))).toBe(false);
});
