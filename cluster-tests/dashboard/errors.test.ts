/**
 * Goal: the page has a way on for every error, and never sends its user to an option or a variable.
 * Method: every kind of fault in the source, and every defect as a command reports it, is shown as a failed run in Chromium.
 * Then real commands end with the faults whose remedy is a button.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { defects } from '../../proto/defects.ts';
import { admitNotices, defect } from '../../proto/events/notices.ts';
import { FaultError, type FaultKind, type FaultMessage } from '../../proto/fault.ts';
import { remedies, step } from '../../proto/remedy.ts';
import { root } from '../support/built.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { mustRunQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { enter, look, press, sees, whyNoBrowser } from './browser.ts';
import { CHECKPOINT, OPEN_MODEL, readLine, untilEstimated, useDesks } from './desk.ts';

const TERMINAL = /(?<![\w-])--[a-z]|\b(HF|QUANTD|OLLAMA|HTTPS?|NO|NODE)_[A-Z]|SOURCE|same command/;
// Runs in the page: the text of each failure, without its commands.
const TEXTS = `[...document.querySelectorAll('.fault')].map((fault) => {
  const copy = fault.cloneNode(true);
  for (const command of copy.querySelectorAll('.copy code')) command.remove();
  const advice = fault.querySelector('[role=alert] > p:last-child').textContent + (fault.querySelector('.copy')?.textContent ?? '');
  return { text: copy.textContent, advice: advice.trim() };
})`;

const isKind = (value: unknown): value is FaultKind =>
  value instanceof Object && 'code' in value && 'what' in value && 'remedies' in value;

/** The exported kinds. The few that a file keeps to itself are read from its text. */
async function listKinds(folders = ['cli', 'daemon', 'proto']): Promise<FaultKind[]> {
  const search = ['-rlF', '--include=*.ts', '--exclude=*.test.ts', "code: 'QD-"];
  const files = execFileSync('grep', [...search, ...folders], { cwd: root });
  const kinds = new Map<string, FaultKind>();
  for (const path of String(files).trim().split('\n')) {
    const written =
      /code: '(QD-\d+)',[\s\S]*?what:[^'"`]+.(.*)[\s\S]*?(?:remedies|hint):([^\]]*)\]?(,\s*isAboutOptions)?/g;
    const text = readFileSync(join(root, path), 'utf8');
    for (const [, code = '', what = '', list = '', isAboutOptions] of text.matchAll(written)) {
      const steps = [...list.matchAll(/step\(\s*(.*)/g)].map(([, advice = '']) => step(advice));
      const others = list.includes('remedies.') ? [remedies.retry] : [];
      kinds.set(code, {
        code: code as FaultKind['code'],
        exit: 3,
        what,
        remedies: [...steps, ...others],
        ...(isAboutOptions && { isAboutOptions: true }),
      });
    }
    const exported = Object.values<unknown>(await import(join(root, path)));
    for (const kind of exported.flatMap((value) => [value, ...Object.values(value ?? {})]))
      if (isKind(kind)) kinds.set(kind.code, kind);
  }
  return [...kinds.values()];
}

function refuse(kind: (typeof defects)[keyof typeof defects]): FaultMessage {
  try {
    admitNotices([defect(kind)]);
  } catch (error) {
    if (error instanceof FaultError) return error.toMessage();
  }
  return expect.unreachable();
}

test('the errors of choose, quantize and import have a remedy for the page', async () => {
  const within = (parent: string, names: string) =>
    names.split(' ').map((name) => `daemon/${parent}/${name}`);
  const kinds = await listKinds([
    'cli/import',
    ...within('core', 'calibration checkpoint estimate importance lora mix models plan recipe'),
    ...within('roles', 'inputs lora outputs pass proof queue runs shared stage windows'),
    ...within('adapters', 'hub native text'),
  ]);
  const without = kinds.filter(({ remedies }) => remedies.every(({ kind }) => kind === 'terminal'));
  expect(without.map(({ code }) => code)).toEqual([]);
});

describe.skipIf(requireOrSkip('errors in a browser', whyNoBrowser))('the page', () => {
  const makeDesk = useDesks();

  test('shows every error with a remedy, and without options or variables', async () => {
    const kinds = await listKinds();
    const documented = readFileSync(join(root, 'docs/errors.md'), 'utf8').match(/^\| QD-\d+/gm);
    const codes: string[] = kinds.map(({ code }) => code);
    expect(documented?.filter((row) => !codes.includes(row.slice(2)))).toEqual([]);
    const faults = [
      ...kinds.map((kind) => new FaultError(kind).toMessage()),
      // The place that finds a fault may give any hint.
      new FaultError(defects.overflow, { hint: 'use --out' }).toMessage(),
      ...Object.values(defects).map(refuse),
    ];
    const since = new Date().toISOString();
    const line = { state: 'failed', kind: 'quantize', source: 'org/name', types: [], since };
    const json = faults.map((fault, run) => ({ ...line, run, fault, mayContinue: true }));
    const page = await (await makeDesk()).open();
    await page.route('**/failures', (route) => route.fulfill({ json }));
    await page.reload();
    await sees(page, 'Needs your attention');
    const shown = await page.evaluate<{ text: string; advice: string }[]>(TEXTS);
    expect(shown).toHaveLength(faults.length);
    expect(shown.filter(({ text, advice }) => TERMINAL.test(text) || advice === '')).toEqual([]);
    const accepts = shown.filter(({ text }) => text.includes('Accept the defect'));
    expect(accepts).toHaveLength(Object.keys(defects).length);
  });

  soakTest(
    'offers the sources of a repository of GGUFs, takes a pasted command, and accepts a defect',
    async () => {
      const desk = await makeDesk();
      const ggufs = join(desk.home, 'ggufs');
      mkdirSync(ggufs);
      for (const type of ['Q8_0', 'Q4_0']) {
        const out = join(ggufs, `Tiny-${type}.gguf`);
        await mustRunQuantd(['quantize', CHECKPOINT, '--type', type, '--out', out]);
      }
      const card = `---\nbase_model: ${OPEN_MODEL}\nbase_model_relation: quantized\n---\n`;
      writeFileSync(join(ggufs, 'README.md'), card);
      desk.hub.serve(await directoryRepository(ggufs, { name: 'test-org/Tiny-GGUF' }));
      const page = await desk.open();
      await enter(page, 'Model', 'git clone Https://huggingface.co/test-org/Tiny-GGUF.git');
      await page.getByRole('button', { name: `Use ${OPEN_MODEL}` }).waitFor();
      await look(page, 'ggufs');
      await enter(page, 'Model', 'ollama run hf.co/test-org/Tiny-GGUF:Q4_0');
      await sees(page, 'fewer than 8 bits');
      await page.getByRole('button', { name: `Use ${OPEN_MODEL}` }).waitFor();
      await look(page, 'few-bits');
      // A file on the hub has to be copied before it can be run.
      await press(page, /^Use test-org\/Tiny-GGUF.*Q8_0/);
      await press(page, 'Start');
      await sees(page, 'read back and verified');
      await enter(page, 'Model', join(ggufs, 'Tiny-Q8_0.gguf'));
      await sees(page, 'Your file already fits');
      expect(await page.locator('.verdict code').innerText()).toContain(
        `-m ${ggufs}/Tiny-Q8_0.gguf`,
      );
      expect(await page.getByRole('button', { name: /^Start/ }).count()).toBe(0);
      await look(page, 'fits-already');

      await enter(page, 'Model', 'https://ollama.com/library/qwen3');
      await sees(page, 'Give the name of the original model on Hugging Face');

      const broken = join(desk.home, 'broken');
      cpSync(CHECKPOINT, broken, { recursive: true });
      writeFileSync(join(broken, 'chat_template.jinja'), '{% if %}');
      await enter(page, 'Model', `'${broken}'`);
      await sees(page, 'The chat template cannot be parsed');
      await look(page, 'defect');
      await press(page, 'Accept the defect');
      await untilEstimated(page);
      expect(await readLine(page, 'The same in a terminal')).toContain('--allow QD-2905');
      await look(page, 'defect-accepted');
    },
  );
});
