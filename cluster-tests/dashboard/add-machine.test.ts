/**
 * Goal: the page lets a machine join although `quantd up` was never typed, and opens a port only after asking.
 * Method: two hosts in network namespaces. Chromium reaches the page through a relay on the same port of loopback.
 *
 * @module-tag long
 */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { Deferred } from '../../daemon/util/deferred.ts';
import { launcher } from '../support/built.ts';
import { endDaemons, openPorts, startDaemon } from '../support/cluster.ts';
import { type Host, makeNetwork, whyNoNamespaces } from '../support/network/namespaces.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { launch, look, openAddress, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, readLine } from './desk.ts';

const INNER_RELAY = `net.createServer((client) => {
  stream.pipeline(client, net.connect(process.argv[2], '127.0.0.1'), client, () => {});
}).listen(process.argv[1], () => console.log('ready'))`;

function runOn(host: Host, data: string, ...words: string[]) {
  const [program = '', ...args] = [...host.prefix, process.execPath, launcher];
  return promisify(execFile)(program, [...args, ...words, '--data', data]);
}

/** Runs `quantd dashboard` on the host, and makes its address work here. */
async function serveDashboard(host: Host, data: string): Promise<string> {
  const { stdout } = await runOn(host, data, 'dashboard', '--json');
  const url = new URL(JSON.parse(stdout).url);
  const socket = `${data}.sock`;
  const inner = host.spawn(process.execPath, ['-e', INNER_RELAY, socket, url.port], {
    stdio: 'pipe',
  });
  await once(inner.stdout ?? expect.unreachable(), 'data');
  const relay = createServer((client) =>
    pipeline(client, connect(socket), client, () => undefined),
  );
  await once(relay.listen(Number(url.port), '127.0.0.1'), 'listening');
  onTestFinished(() => void relay.close());
  return url.href;
}

test.skipIf(requireOrSkip('adding a machine in a browser', whyNoBrowser ?? whyNoNamespaces()))(
  'asks before it opens a port, shows the line that joins, and closes the port again',
  async () => {
    const [scratch, network, browser] = await Promise.all([
      makeScratch('lan'),
      makeNetwork(2),
      launch(),
    ]);
    onTestFinished(async () => {
      await browser.close();
      await endDaemons();
      await network.remove();
      await scratch.remove();
    });
    const [desk = expect.unreachable(), other = expect.unreachable()] = network.hosts;
    const data = join(scratch.path, 'desk');
    const listLanPorts = async (): Promise<string[]> => {
      const { status = expect.unreachable() } = (await findDaemon(data)) ?? {};
      return openPorts(status.pid).filter((port) => !port.includes('127.0.0.1'));
    };
    const { page, complaints } = await openAddress(browser, await serveDashboard(desk, data));
    await press(page, 'Add a machine');
    await sees(page, 'This opens a port on your home network.');
    await look(page, 'consent');
    await press(page, 'Not now');
    expect(await listLanPorts()).toEqual([]);

    await press(page, 'Add a machine');
    await press(page, 'Open the port');
    const cancel = page.getByRole('button', { name: /^Cancel the invite/ });
    await cancel.click();
    await cancel.waitFor({ state: 'detached' });
    await page.getByRole('button', { name: 'Add a machine' }).click({ clickCount: 3 });
    const line = await readLine(page, 'If quantd is installed there');
    expect(await cancel.count()).toBe(1);
    expect(await listLanPorts()).not.toEqual([]);
    await look(page, 'lan-invite');

    // Other commands use this daemon, and do not replace it.
    await mustRunQuantd(['choose', CHECKPOINT, '--no-times'], { data });
    await mustRunQuantd(['invites'], { data });
    const [, input] = /^echo (qd1\S+) \| quantd join -$/.exec(line) ?? [];
    const laptop = await startDaemon(['join', '-', '--name', 'laptop', '--threads', '1'], {
      data: join(scratch.path, 'laptop'),
      prefix: other.prefix,
      input: `${input}\n`,
    });
    await page.getByRole('listitem', { name: 'laptop' }).waitFor();

    // The page of a worker whose join has stopped offers no port, and closes one that is open.
    await laptop.stop();
    const far = await openAddress(browser, await serveDashboard(other, laptop.data));
    await sees(far.page, 'but is not connected now');
    expect(await far.page.getByRole('button', { name: 'Add a machine' }).count()).toBe(0);
    await look(far.page, 'stopped-worker');
    await runOn(other, laptop.data, 'dashboard', '--lan', '--json');
    await sees(far.page, 'To add a machine, open the dashboard on');
    await page.getByRole('button', { name: 'Pause laptop' }).waitFor();

    // A run that waits looks as one does that the restart has paused. The page learns of its end from `setup`.
    for (const machine of [['laptop'], []]) await runOn(desk, data, 'pause', ...machine);
    await runOn(
      desk,
      data,
      'quantize',
      CHECKPOINT,
      '--type=Q8_0',
      `--out=${scratch.path}`,
      '--detach',
    );
    const hasLooked = new Deferred<void>();
    await page.route('**/setup', (route) => hasLooked.promise.then(() => route.continue()));
    await press(page, 'Close the port');
    await page.locator('.headline', { hasText: 'Restarting quantd' }).waitFor();
    await look(page, 'restarting');
    hasLooked.resolve();
    await page.getByRole('listitem', { name: 'laptop' }).waitFor({ state: 'detached' });
    expect(await listLanPorts()).toEqual([]);

    await press(far.page, 'Close the port');
    await sees(far.page, 'but is not connected now');

    await sees(page, 'Machines that have joined are still members');
    await press(page, 'Show or remove them');
    await sees(page, 'This opens a port on your home network.');
    await look(page, 'port-closed');
    await press(page, 'Cancel run 1');
    await page.locator('.headline', { hasText: 'Cancelled' }).waitFor();
    await runOn(desk, data, 'revoke', 'laptop');
    await page.reload();
    await page.getByRole('heading', { name: 'Machines' }).waitFor();
    await page.getByRole('button', { name: 'Add a machine' }).waitFor();
    expect(await page.getByText('are still members').count()).toBe(0);
    expect([...complaints, ...far.complaints]).toEqual([]);
  },
);
