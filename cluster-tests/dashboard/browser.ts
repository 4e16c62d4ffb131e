/**
 * Browser: Debian's chromium, with the page of a daemon in it.
 *
 *   data directory ──▶ quantd dashboard ──▶ openPage ──▶ what a person sees, presses and hears
 */

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { AxeResults } from 'axe-core';
import { type Browser, chromium, type Locator, type Page } from 'playwright-core';
import { expect } from 'vitest';
import { mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { isSoak } from '../support/soak.ts';

const executablePath = spawnSync('sh', ['-c', 'command -v chromium'], {
  encoding: 'utf8',
}).stdout.trim();
export const whyNoBrowser = executablePath === '' ? 'it needs chromium' : undefined;

const PICTURES = process.env['QUANTD_PICTURES'];
const WIDTHS = isSoak || PICTURES !== undefined ? [360, 768, 1280] : [360, 1280];
const WAIT_MS = 60_000;
const TABS_MAX = 60;
const AXE = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** Playwright has no timeout for key presses, scripts or new pages, and vitest's timeout does not say which step hung. */
async function inTime<Result>(what: string, step: Promise<Result>): Promise<Result> {
  const late = new Error(`the browser timed out on ${what}`);
  const { promise, resolve, reject } = Promise.withResolvers<Result>();
  const timer = setTimeout(reject, 2 * WAIT_MS, late);
  step.then(resolve, reject);
  return await promise.finally(() => clearTimeout(timer));
}

export function launch(): Promise<Browser> {
  const args = [
    '--disable-gpu',
    '--disable-quic',
    '--disable-background-networking',
    // Some of its services ignore that switch, so no other name or address resolves.
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
    '--no-proxy-server',
  ];
  return chromium.launch({ executablePath, args });
}

type Environment = Readonly<Record<string, string>>;

export async function addressOf(data: string, environment: Environment = {}): Promise<string> {
  const [answer] = parseEvents(await mustRunQuantd(['dashboard', '--json'], { data, environment }));
  return String(answer?.['url']);
}

export interface Opened {
  readonly page: Page;
  /** Errors of scripts, refusals of the content security policy, and requests to other addresses. */
  readonly complaints: readonly string[];
}

export async function openPage(
  browser: Browser,
  data: string,
  environment?: Environment,
): Promise<Opened> {
  return await openAddress(browser, await addressOf(data, environment));
}

export async function openAddress(browser: Browser, url: string): Promise<Opened> {
  const permissions = ['clipboard-read', 'clipboard-write'];
  const context = await inTime('a new context', browser.newContext({ permissions }));
  const page = await inTime('a new page', context.newPage());
  const complaints: string[] = [];
  page.setDefaultTimeout(WAIT_MS);
  page.on('pageerror', (error) => complaints.push(error.message));
  page.on(
    'console',
    (output) => /Content Security/.test(output.text()) && complaints.push(output.text()),
  );
  page.on('request', (asked) => asked.url().startsWith(url) || complaints.push(asked.url()));
  await page.goto(url);
  await page.getByRole('heading', { name: 'Machines' }).waitFor();
  return { page, complaints };
}

/** Reaches a control with the Tab key alone. */
export async function tabTo(page: Page, control: Locator): Promise<void> {
  await control.waitFor();
  const focused = control.and(page.locator(':focus'));
  for (let tabs = 0; (await inTime('the focus', focused.count())) === 0; tabs++) {
    if (tabs === TABS_MAX) throw new Error(`the keyboard does not reach ${control}`);
    await inTime('Tab', page.keyboard.press('Tab'));
  }
}

/** Reaches the button of this name with the keyboard once it is enabled, and presses Enter. */
export async function press(page: Page, name: string | RegExp): Promise<void> {
  await tabTo(page, page.getByRole('button', { name, disabled: false }));
  await inTime('Enter', page.keyboard.press('Enter'));
}

/** Replaces the text of a field with the keyboard, and presses Enter. */
export async function enter(page: Page, label: string, text: string): Promise<void> {
  await tabTo(page, page.getByLabel(label, { exact: true }));
  await inTime('Control+A', page.keyboard.press('Control+A'));
  await inTime('Delete', page.keyboard.press('Delete'));
  await inTime('typing', page.keyboard.insertText(text));
  await inTime('Enter', page.keyboard.press('Enter'));
}

export function sees(page: Page, text: string | RegExp): Promise<void> {
  return page.getByText(text).first().waitFor();
}

// A chart learns of its new width in one frame, and is drawn in the next.
const TWO_FRAMES =
  'new Promise((end) => requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(end))))';

// Runs in the page: texts and controls that leave the window, lie on each other, or are too pale (WCAG AA).
const FLAWS = `(() => {
  const flaws = [], boxes = [], top = document.querySelector('dialog[open]') ?? document.body;
  const isHidden = (owner) => owner.closest('.unseen, noscript, option, title') || !owner.checkVisibility();
  const light = (colour) => colour.match(/[\\d.]+/g).slice(0, 3).map((part) => part / 255)
    .map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4))
    .reduce((sum, part, at) => sum + part * [0.2126, 0.7152, 0.0722][at], 0.05);
  const behind = (element) => {
    const { backgroundColor } = getComputedStyle(element);
    return backgroundColor === 'rgba(0, 0, 0, 0)' ? behind(element.parentElement) : backgroundColor;
  };
  for (const texts = document.createTreeWalker(top, 4); texts.nextNode(); ) {
    const node = texts.currentNode, owner = node.parentElement, name = node.data.trim();
    if (name === '' || isHidden(owner)) continue;
    const ratio = light(getComputedStyle(owner).color) / light(behind(owner));
    if (Math.max(ratio, 1 / ratio) < 4.5) flaws.push('too pale: ' + name);
    const range = document.createRange();
    range.selectNode(node);
    const isCut = getComputedStyle(owner).textOverflow === 'ellipsis';
    for (const box of (isCut ? owner : range).getClientRects()) boxes.push({ name, owner, box });
  }
  for (const owner of top.querySelectorAll('button, input, select, progress, canvas, .map > div'))
    if (!isHidden(owner)) boxes.push({ name: owner.outerHTML.slice(0, 40), owner, box: owner.getBoundingClientRect() });
  for (const [at, { name, owner, box }] of boxes.entries()) {
    if (box.left < 0 || box.right > innerWidth) flaws.push('outside: ' + name);
    for (const other of boxes.slice(0, at)) {
      const wide = Math.min(box.right, other.box.right) - Math.max(box.left, other.box.left);
      const high = Math.min(box.bottom, other.box.bottom) - Math.max(box.top, other.box.top);
      if (wide > 1 && high > 1 && !owner.contains(other.owner)) flaws.push(name + ' on ' + other.name);
    }
  }
  return flaws;
})()`;

async function listViolations(page: Page): Promise<string[]> {
  if (await page.evaluate('window.axe === undefined')) await page.evaluate(AXE);
  const { violations } = await page.evaluate<AxeResults>(
    `axe.run({ resultTypes: ['violations'] })`,
  );
  return violations.flatMap(({ id, nodes }) => nodes.map(({ html }) => `${id}: ${html}`));
}

/** Checks the page in several sizes and both themes, with axe-core, and as a screen reader has it. */
export async function look(page: Page, step: string): Promise<void> {
  for (const width of WIDTHS) {
    await inTime('a resize', page.setViewportSize({ width, height: 720 }));
    for (const colorScheme of ['dark', 'light'] as const) {
      await inTime('a theme', page.emulateMedia({ colorScheme }));
      await inTime('two frames', page.evaluate(TWO_FRAMES));
      const flaws = await inTime('the layout', page.evaluate(FLAWS));
      expect(flaws, `${step} ${width} ${colorScheme}`).toEqual([]);
      if (PICTURES === undefined) continue;
      const path = join(PICTURES, `${step}-${width}-${colorScheme}.png`);
      await page.screenshot({ path, fullPage: true });
    }
  }
  expect(await inTime('axe-core', listViolations(page)), step).toEqual([]);
  const spoken = await page.locator('body').ariaSnapshot();
  expect(spoken).not.toMatch(/- (button|textbox|progressbar|img|heading|region)(:|$| \[)/m);
}
