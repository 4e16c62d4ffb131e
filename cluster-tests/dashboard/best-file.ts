/** Steps that make a best file in the page, and compare it with the output of the command that the page shows. */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { expect } from 'vitest';
import type { ChoiceReport } from '../../proto/reports/choice.ts';
import { launcher } from '../support/built.ts';
import { mustRunQuantd, parseEvents } from '../support/quantd.ts';
import { enter, look, sees } from './browser.ts';
import { type Desk, readLine, untilEstimated } from './desk.ts';

export const RUN_MS_MAX = 1_200_000;

export const sha256 = (path: string): string =>
  createHash('sha256').update(readFileSync(path)).digest('hex');

export function findOnlyGguf(folder: string): string {
  const files = readdirSync(folder).filter((name) => /(?<!-imatrix)\.gguf$/.test(name));
  expect(files).toHaveLength(1);
  return join(folder, files[0] ?? '');
}

/** The RAM, in the page's unit, that is just enough for a type. */
export async function findRamFor(type: string, model: string, desk: Desk) {
  const command = ['choose', model, '--fits', '8GB', '--no-times', '--json'];
  const report = parseEvents(await mustRunQuantd(command, desk))[0] as unknown as ChoiceReport;
  const { memoryBytes = 0 } = report.types.find(({ ftype }) => ftype === type) ?? {};
  // The option for the memory counts tenths of a MiB.
  return ((memoryBytes + 2 ** 20 / 9) / 0.75 / 2 ** 30).toFixed(8);
}

/** Runs the page's command in a shell, with another data directory, after its output has been deleted. */
export async function expectSameBytes(command: string, file: string, { environment, home }: Desk) {
  const digest = sha256(file);
  rmSync(dirname(file), { recursive: true });
  const script = `quantd() { "${process.execPath}" "${launcher}" "$1" --solo "\${@:2}"; }; ${command}`;
  const env = { ...process.env, ...environment, QUANTD_DATA: join(home, 'other-data') };
  await promisify(execFile)('bash', ['-c', script], { env, cwd: '/' });
  expect(sha256(file)).toBe(digest);
}

/** One paste and one click, on a computer that is too small for Q8_0. @returns the shown command */
export async function makeBestFile(
  page: Page,
  model: string,
  ram: string,
  step: string,
): Promise<string> {
  await page.evaluate(`navigator.clipboard.writeText('https://huggingface.co/${model}')`);
  await page.keyboard.press('Control+V');
  await enter(page, 'Graphics card', '');
  await enter(page, 'RAM', ram);
  await sees(page, 'No better one fits');
  await untilEstimated(page);
  await look(page, `${step}-choice`);
  const command = await readLine(page, 'The same in a terminal');
  expect(command).toMatch(/^quantd quantize \S+ --type \w+ --best --out \S+quantd-models$/);
  await page.getByRole('button', { name: /^Start/ }).click();
  await page.getByText('Measured quality').waitFor({ timeout: RUN_MS_MAX });
  await sees(page, /^\d+ % (less|more) error$/);
  return command;
}
