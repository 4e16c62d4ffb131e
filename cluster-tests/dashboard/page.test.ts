/**
 * Goal: a person can follow and steer a run in the page, and it says what terminal and JSON say.
 * Method: chromium and real daemons. The workers offer too little disk for the whole source, so the run
 * stands still half way, where three looks can be compared to the byte.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, describe, expect, test, vi } from 'vitest';
import { stateLabel } from '../../cli/views/overview-view.ts';
import type { Overview } from '../../proto/reports/overview.ts';
import { bytesText } from '../../proto/sizes.ts';
import { type Daemon, endDaemons, startDaemon } from '../support/cluster.ts';
import { startRun } from '../support/cluster-run.ts';
import { makeDirectory } from '../support/network/local-dht.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { enter, launch, look, openPage, press, sees, whyNoBrowser } from './browser.ts';

const SOURCE = 'fixtures/tiny-gemma4';
const PATIENT = { timeout: 60_000, interval: 200 };

describe.skipIf(requireOrSkip('the page in a browser', whyNoBrowser))('the page', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let browser: Browser;
  beforeAll(async () => {
    [scratch, browser] = await Promise.all([makeScratch('page'), launch()]);
  });
  afterEach(async () => {
    for (const context of browser.contexts()) await context.close();
    await endDaemons();
  });
  afterAll(async () => {
    await browser.close();
    await scratch.remove();
  });

  const at = (name: string): string => join(scratch.path, name);
  const start = (name: string, ...args: string[]): Promise<Daemon> =>
    startDaemon([...args, '--name', name], { data: at(name) });

  test('agrees with the terminal and JSON on a three-machine run in which one is killed', async () => {
    const nas = await start(
      'nas',
      'up',
      '--threads',
      '0',
      '--repeat',
      '0',
      '--listen',
      '127.0.0.1:0',
    );
    const { page, complaints } = await openPage(browser, nas.data);
    await sees(page, 'Make a file that fits your computer');
    await expectAll([[page, nas]], { machines: ['nas idle ready for work'] });

    const args = ['quantize', SOURCE, '--type', 'Q4_K_M,Q8_0', '--out', at('secret'), '--json'];
    startRun(args, nas.data);
    await sees(page, /tasks are waiting for a worker, and none is connected/);
    await press(page, 'Cancel run 1');
    await sees(page, 'It was cancelled: Resume reuses the work that is still on the disk.');
    // The focus has stayed on the button.
    await page.getByRole('button', { name: 'Resume run 1' }).waitFor();
    await page.keyboard.press('Enter');
    await sees(page, /tasks are waiting for a worker, and none is connected/);
    const run = startRun(['attach', '--json'], nas.data);

    await press(page, 'Add a machine');
    await press(page, 'Copy: If quantd is installed there');
    await sees(page, 'Copied.');
    await look(page, 'invite');
    const line = String(await page.evaluate('navigator.clipboard.readText()'));
    const [, input] = /^echo (qd1\S+) \| quantd join -$/.exec(line) ?? [];
    const small = ['--threads', '1', '--disk', '3MiB'];
    const encoder = await startDaemon(['join', '-', '--name', 'tower', ...small], {
      data: at('tower'),
      input: `${input}\n`,
    });
    const pi = await start('<i>pi', 'join', nas.token, ...small);
    const far = await openPage(browser, encoder.data);
    const both = [
      [page, nas],
      [far.page, encoder],
    ] as const;

    const giving = 'nas working coordinating the run';
    const full = 'waiting the disk space that it may use is too small for the next task';
    const half = await expectAll(both, { machines: [`<i>pi ${full}`, giving, `tower ${full}`] });
    expect(half.run).toMatchObject({ secondsLeft: null, limit: { kind: 'stuck' } });
    const { left = 0, total = 0, tensors = [] } = half.run ?? {};
    expect(left).toBeGreaterThan(0);
    // The two disks hold the source of what is done; of a task that was given twice, both do.
    const readUsed = async (): Promise<number[]> => {
      const { machines } = await overviewOf(nas);
      return machines.filter(({ name }) => name !== 'nas').map(({ disk }) => disk.used ?? 0);
    };
    // Machines report their use of the disk only from time to time.
    await expect
      .poll(async () => (await readUsed()).reduce((sum, bytes) => sum + bytes, 0), PATIENT)
      .toBeGreaterThanOrEqual(total - left);
    // The offer counts bytes, and the use counts the whole blocks of some dozen files and folders.
    expect(Math.max(...(await readUsed()))).toBeLessThanOrEqual(3 * 2 ** 20 + 64 * 4096);
    expect(tensors.map(({ cells }) => cells).join('')).toMatch(/#.*o|o.*#/);
    const reported = (): unknown => run.events.findLast(({ type }) => type === 'progress');
    await expect
      .poll(reported, PATIENT)
      .toMatchObject({ bytesDone: total - left, bytesTotal: total });
    // The invite is used up.
    expect(await page.getByText('quantd join -').count()).toBe(0);
    await look(page, 'stuck');

    await pi.kill();
    const away = expect.stringMatching(/^<i>pi away has disconnected/);
    const killed = await expectAll(both, { machines: [away, giving, `tower ${full}`] });
    expect(killed.run?.left).toBe(left);
    expect(killed.machines.find(({ state }) => state === 'away')?.memory).toEqual({});
    await enter(far.page, 'Model', SOURCE);
    await sees(far.page, 'a run that starts here uses only this machine');
    await look(far.page, 'worker');

    await start('<i>pi', 'join', '--threads', '1', '--disk', '1GiB');
    await run.done;
    const idle = ['<i>pi', 'nas', 'tower'].map((name) => `${name} idle ready for work`);
    const done = await expectAll(both, { machines: idle, left: undefined });
    const sealed = { state: 'sealed', fitsGb: 1 };
    expect(done.run).toMatchObject({ state: 'done', outputs: [sealed, sealed] });
    await page.getByRole('img', { name: /^(\d+) of \1 tensors are done$/ }).waitFor();
    await expect.poll(() => page.getByText('read back and verified').count(), PATIENT).toBe(2);

    // A worker learns that a run has failed, but no path of its coordinator.
    await runQuantd(['quantize', at('secret/nothing'), '--type', 'Q8_0', '--out', at('x')], nas);
    await sees(page, /QD-\d{4}/);
    await sees(far.page, 'Open the dashboard on nas.');
    expect(JSON.stringify(await overviewOf(nas))).toContain('secret');
    expect(JSON.stringify(await overviewOf(encoder))).not.toContain('secret');
    await look(page, 'failed');

    // A worker's own run stays at its top, since the coordinator's is older.
    await mustRunQuantd(['quantize', SOURCE, '--type', 'Q8_0', '--out', at('own')], encoder);
    await far.page.locator('.run.done').getByText('read back and verified').waitFor();
    await sees(far.page, /^Machines as nas sees them/);
    await look(far.page, 'worker-result');

    far.page.once('dialog', (dialog) => void dialog.accept());
    await press(far.page, 'Finish this task and leave');
    expect(await encoder.ended).toBe(0);
    await sees(far.page, 'quantd does not answer');
    await expectAll([[page, nas]], { machines: idle.slice(0, 2) });

    await press(page, 'Pause <i>pi');
    await page.getByRole('listitem', { name: '<i>pi' }).getByText('is paused').waitFor();
    await look(page, 'paused');
    await press(page, 'Resume <i>pi');
    await expectAll([[page, nas]], { machines: idle.slice(0, 2) });
    page.once('dialog', (dialog) => void dialog.accept());
    await press(page, 'Remove <i>pi');
    await expectAll([[page, nas]], { machines: idle.slice(1, 2) });
    expect([...complaints, ...far.complaints]).toEqual([]);
  });

  test("approves a join request, and shows a release's coverage and scores", async () => {
    const directory = await makeDirectory();
    try {
      const dht = ['--dht', directory.node, '--threads', '1'];
      const cellar = await start('cellar', 'up', '--internet', '--word', ...dht);
      const { page, complaints } = await openPage(browser, cellar.data);
      const roof = await start('roof', 'join', '--word', String(cellar.first['words']), ...dht);
      await sees(page, 'is asking to join');
      await look(page, 'asks');
      await press(page, `Approve roof (${(await roof.view()).fingerprint})`);
      await press((await openPage(browser, roof.data)).page, /^Approve cellar/);
      const machines = ['cellar', 'roof'].map((name) => `${name} idle ready for work`);
      await expectAll([[page, cellar]], { machines });

      const measured = ['--calibration', 'default', '--chunks', '1', '--score-chunks', '1'];
      const args = ['release', SOURCE, '--type', 'Q4_K_M', '--out', at('release'), ...measured];
      const events = parseEvents(await mustRunQuantd([...args, '--json'], cellar));
      const score = events.find(({ type }) => type === 'score') as {
        all: { kld: { value: number } };
      };
      await sees(page, `KL divergence ${score.all.kld.value.toPrecision(3)}`);
      await sees(page, /Calibration: .*experts ha(s|ve) seen/);
      await look(page, 'done');
      expect(complaints).toEqual([]);
    } finally {
      await endDaemons();
      await directory.remove();
    }
  });
});

interface Seen {
  /** Name, state and reason; sorted. */
  readonly machines: readonly string[];
  readonly left: string | undefined;
}

async function overviewOf({ data }: Daemon): Promise<Overview> {
  const [status] = parseEvents(await mustRunQuantd(['status', '--json'], { data }));
  return status?.['overview'] as Overview;
}

const LEFT = /: (.+) of .+ left/;

async function inPage(page: Page): Promise<Seen> {
  const rows = await page
    .getByRole('region', { name: 'Machines' })
    .getByRole('listitem')
    .allInnerTexts();
  const machines = rows.map((row) => {
    const [name = '', state = '', why] = row.split(/\n+/);
    return `${name.split(' ')[0]} ${state.split(' ')[0]} ${why}`;
  });
  return {
    machines: machines.sort(),
    left: LEFT.exec(await page.locator('main').innerText())?.[1],
  };
}

async function inTerminal({ data }: Daemon): Promise<Seen> {
  const { stdout } = await mustRunQuantd(['status'], { data });
  const rows = [...stdout.matchAll(/^ {2}(\S+) +(\w+) +since [\d :-]+ {2}(.*)$/gm)];
  return {
    machines: rows.map((row) => row.slice(1).join(' ')).sort(),
    left: LEFT.exec(stdout)?.[1],
  };
}

function inJson({ machines, run }: Overview): Seen {
  return {
    machines: machines.map(({ name, state, why }) => `${name} ${stateLabel(state)} ${why}`).sort(),
    left: run?.total ? bytesText(run.left) : undefined,
  };
}

/** Waits until the first page shows this; then terminal, JSON and page of each machine must show the same. */
async function expectAll(
  machines: readonly (readonly [Page, Daemon])[],
  wanted: Partial<Seen>,
): Promise<Overview> {
  const [[firstPage, first] = []] = machines;
  if (firstPage === undefined || first === undefined) throw new Error('no machine');
  await expect.poll(() => inPage(firstPage), PATIENT).toMatchObject(wanted);
  const overview = await overviewOf(first);
  for (const [page, daemon] of machines) {
    const read = async (): Promise<Seen> => inJson(await overviewOf(daemon));
    const json = daemon === first ? inJson(overview) : await read();
    expect(json).toMatchObject(wanted);
    expect(json.left).toBe(inJson(overview).left);
    // The reason why a machine is offline can arrive between two reads.
    const terminal = await inTerminal(daemon);
    expect([json, await read()]).toContainEqual(terminal);
    // A page is up to a second behind.
    await vi.waitFor(async () => expect(await inPage(page)).toEqual(await read()), 5000);
  }
  return overview;
}
