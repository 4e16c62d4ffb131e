/**
 * A user's computer for the tests of the dashboard: a home folder, a hub, and no daemon until the page is opened.
 *
 *   useDesks ──▶ Desk ──▶ open ──▶ a page in Chromium
 */

import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { afterAll, afterEach, beforeAll, expect } from 'vitest';
import { findDaemon, stopDaemon } from '../../cli/client/daemon.ts';
import { root } from '../support/built.ts';
import { type LoopbackHub, startHub } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { makeScratch } from '../support/quantd.ts';
import { launch, type Opened, openPage } from './browser.ts';

export const CHECKPOINT = join(root, 'fixtures/published/qwen3');
export const OPEN_MODEL = 'test-org/Tiny-Chat';
export const GATED_MODEL = 'test-org/Gated-Chat';

export interface Desk {
  readonly home: string;
  readonly data: string;
  /** The page's default folder. */
  readonly outputs: string;
  readonly hub: LoopbackHub;
  readonly environment: Readonly<Record<string, string>>;
  /** Runs `quantd dashboard`, and opens its address in a new window. */
  open(): Promise<Page>;
}

/** Each test fails if one of its pages has had a script error, or has asked another server. */
export function useDesks(): (environment?: Readonly<Record<string, string>>) => Promise<Desk> {
  let browser: Browser;
  const opened: Opened[] = [];
  const cleanups: (() => Promise<void>)[] = [];
  beforeAll(async () => {
    browser = await launch();
  });
  afterEach(async () => {
    for (const context of browser.contexts()) await context.close();
    for (const cleanUp of cleanups.splice(0)) await cleanUp();
    expect(opened.splice(0).flatMap(({ complaints }) => complaints)).toEqual([]);
  });
  afterAll(() => browser.close());
  return async (more = {}) => {
    const scratch = await makeScratch('desk');
    const [home, data] = [join(scratch.path, 'home'), join(scratch.path, 'data')];
    mkdirSync(home);
    const hub = await startHub(
      await directoryRepository(CHECKPOINT, { name: OPEN_MODEL }),
      await directoryRepository(CHECKPOINT, { name: GATED_MODEL, access: 'gated' }),
    );
    cleanups.push(async () => {
      await hub.close();
      const daemon = await findDaemon(data);
      if (daemon) await stopDaemon(daemon.client, data);
      await scratch.remove();
    });
    const own = { HOME: home, HF_HOME: join(home, '.hf'), HF_ENDPOINT: hub.url, HF_TOKEN: '' };
    const environment = { ...own, ...more };
    const open = async (): Promise<Page> => {
      const one = await openPage(browser, data, environment);
      opened.push(one);
      return one.page;
    };
    return { home, data, outputs: join(home, 'quantd-models'), hub, environment, open };
  };
}

/** The line beside the Copy button of this name. */
export function readLine(page: Page, what: string): Promise<string> {
  return page.locator('.copy', { hasText: what }).locator('code').first().innerText();
}

/** Waits until the dry runs have answered, so that Start is enabled. */
export async function untilEstimated(page: Page): Promise<void> {
  await page.getByRole('button', { name: /^Start/, disabled: false }).waitFor();
  await page.getByText('Estimating').first().waitFor({ state: 'detached' });
}
