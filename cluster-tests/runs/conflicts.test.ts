/**
 * Goal: a run that would have to replace a finished file is refused before any work, and so is its dry run.
 * Method: a folder is made with one command, and then given another that differs in a single input.
 *
 * @module-tag long
 */

import { appendFileSync, cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Connection } from '../../cli/client/daemon.ts';
import { OUTPUT_RECORDS_FILE, outputRecords } from '../../proto/formats/output-records.ts';
import { root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import {
  connectQuantd,
  makeScratch,
  mustRunQuantd,
  parseEvents,
  runQuantd,
} from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let daemon: Connection;
let folders = 0;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('conflicts');
  daemon = await connectQuantd(at('data'));
  const text = readFileSync(join(root, 'fixtures/evaluation.txt'));
  writeFileSync(at('one.txt'), text.subarray(0, 2000));
  writeFileSync(at('other.txt'), text.subarray(1000, 3000));
});
afterAll(async () => {
  await daemon.close();
  await scratch.remove();
});

const TEXT = '--calibration ../one.txt --ctx 32 --chunks 2';
const PLAIN = 'quantize m --out o --type Q4_K_M';
const CALIBRATED = `${PLAIN} ${TEXT}`;
const BEST = `${CALIBRATED} --best --no-score`;
const RELEASE = `release m --out o --no-score --type Q4_K_M ${TEXT}`;

/** A folder with a copy of a model in `m`, in which commands run. */
class Desk {
  readonly path = at(`desk-${folders++}`);

  constructor() {
    cpSync(join(root, 'fixtures/published/qwen3'), join(this.path, 'm'), { recursive: true });
  }

  async run(command: string) {
    const options = { data: at('data'), directory: this.path };
    return parseEvents(await mustRunQuantd([...command.split(' '), '--json'], options));
  }

  /** Returns the reason, after checking that the dry run and the run give it before any work. */
  async refuse(command: string, flags = ['--dry-run', '--yes']): Promise<string> {
    const before = digestsOf(join(this.path, 'o'));
    let why = '';
    for (const flag of flags) {
      const options = { data: at('data'), directory: this.path };
      const events = parseEvents(await runQuantd([...command.split(' '), flag, '--json'], options));
      expect(events.at(-1), flag).toMatchObject({ code: 'QD-6001', exit: 2 });
      expect(events.filter(({ stage = 'fingerprint' }) => stage !== 'fingerprint')).toEqual([]);
      why = String(events.at(-1)?.['why']);
    }
    expect(digestsOf(join(this.path, 'o'))).toEqual(before);
    return why;
  }

  edit(file: string, change: (bytes: Buffer) => Uint8Array | string): void {
    writeFileSync(join(this.path, file), change(readFileSync(join(this.path, file))));
  }

  changeWeights(): void {
    this.edit('m/model.safetensors', (bytes) => bytes.fill(0, bytes.length - 64));
  }

  changeTemplate(): void {
    appendFileSync(join(this.path, 'm/chat_template.jinja'), '{# fixed #}');
  }

  /** Leaves only what 0.9.0 has recorded. */
  forgetInputs(): void {
    this.edit(`o/${OUTPUT_RECORDS_FILE}`, (bytes) => {
      const { files } = outputRecords.parse(JSON.parse(String(bytes)));
      const earlier = files.map(({ file, command }) => ({ file, command, version: '0.9.0' }));
      return JSON.stringify({ v: 2, files: earlier });
    });
  }
}

describe('other tensors', () => {
  test.each([
    ['a calibration is added', PLAIN, CALIBRATED, 'without an imatrix'],
    ['the calibration is left out', CALIBRATED, PLAIN, 'with an imatrix'],
    [
      'the text differs',
      CALIBRATED,
      CALIBRATED.replace('one.txt', 'other.txt'),
      'another calibration',
    ],
    ['the chunks are shorter', BEST, BEST.replace('ctx 32', 'ctx 16'), 'another calibration'],
    [
      'a tensor is excluded',
      CALIBRATED,
      `${CALIBRATED} --exclude-weights attn_v`,
      'another calibration',
    ],
    ['a type differs', CALIBRATED, `${CALIBRATED} --tensor-type attn_q=Q8_0`, 'different tensors'],
  ])('are refused if %s', async (_, first, second, why) => {
    const desk = new Desk();
    await desk.run(first);
    expect(await desk.refuse(second)).toContain(why);
    await desk.run(`${first} --dry-run`);
    expect((await desk.run(first)).at(-1)).toMatchObject({ unitsMade: 0 });
    await desk.run(`${second} --overwrite`);
    await desk.run(second);
  });

  test.each([PLAIN, BEST, RELEASE])(
    'are refused if the weights have changed: %s',
    async (command) => {
      const desk = new Desk();
      await desk.run(command);
      desk.changeWeights();
      expect(await desk.refuse(command)).toContain('other weights');
    },
  );

  test('are refused if the config changes what a calibration computes', async () => {
    const desk = new Desk();
    await desk.run(CALIBRATED);
    desk.edit('m/config.json', (bytes) =>
      JSON.stringify({ ...JSON.parse(String(bytes)), rms_norm_eps: 0.01 }),
    );
    expect(await desk.refuse(CALIBRATED)).toContain('another calibration');
  });

  test('are refused if only the imatrix of other weights is left', async () => {
    const desk = new Desk();
    const imatrix = `imatrix m --out o/m.gguf ${TEXT}`;
    for (const command of [RELEASE, imatrix]) await desk.run(command);
    for (const name of readdirSync(join(desk.path, 'o/m-GGUF'))) {
      if (name.startsWith('m-Q4')) rmSync(join(desk.path, 'o/m-GGUF', name));
    }
    desk.changeWeights();
    expect(await desk.refuse(RELEASE)).toContain('other weights');
    expect(await desk.refuse(imatrix, ['--ppl'])).toContain('other weights');
  });

  test('are refused by their header if their inputs were not recorded', async () => {
    const desk = new Desk();
    await desk.run(PLAIN);
    desk.forgetInputs();
    expect(await desk.refuse(CALIBRATED)).toContain('without an imatrix');
    expect((await desk.run(PLAIN)).at(-1)).toMatchObject({ unitsMade: 0 });
  });

  test('do not stop quantd plan, which names the file', async () => {
    const desk = new Desk();
    await desk.run(PLAIN);
    const events = await desk.run(CALIBRATED.replace('quantize', 'plan'));
    expect(JSON.stringify(events)).toContain('would need --overwrite to replace m-Q4_K_M.gguf');
  });
});

test.each([
  [
    'Q8_0 gets a calibration that it does not use',
    PLAIN.replace('Q4_K_M', 'Q8_0'),
    `${PLAIN},Q8_0 ${TEXT}`,
  ],
  [
    'the imatrix of a calibration is given as a file',
    CALIBRATED,
    `${PLAIN} --imatrix o/m-imatrix.gguf`,
  ],
  [
    'a release keeps the recipe of its mix',
    `${RELEASE} --best`,
    `${RELEASE.replace('Q4_K_M', 'Q3_K_M')} --best`,
  ],
])('the same tensors are no conflict if %s', async (_, first, second) => {
  const desk = new Desk();
  await desk.run(first);
  await desk.run(second);
});

describe('a new header', () => {
  const CONVERT = 'convert m --out o/m.gguf --type F16';

  test.each([
    [PLAIN, '--override-kv general.author=str:me', 'general.author'],
    [PLAIN, '--metadata {"general.license":"mit"}', 'general.license'],
    [PLAIN.replace('--out o', '--out o/one.gguf'), '--name Mine', 'general.name'],
  ])('must not lose a setting: %s %s', async (command, option, key) => {
    const desk = new Desk();
    await desk.run(`${command} ${option}`);
    expect(await desk.refuse(command)).toContain(key);
    desk.forgetInputs();
    expect(await desk.refuse(command)).toContain('it would lose');
    desk.changeTemplate();
    expect((await desk.run(`${command} ${option}`)).at(-1)).toMatchObject({ unitsMade: 0 });
  });

  test('may add or change a setting, which is then protected', async () => {
    const desk = new Desk();
    for (const option of ['', ' --name One', ' --name Other']) await desk.run(CONVERT + option);
    expect(await desk.refuse(CONVERT, ['--yes'])).toContain('general.name');
  });

  test('does not undo a retouch', async () => {
    const desk = new Desk();
    await desk.run(CALIBRATED);
    await desk.run('retouch o/m-Q4_K_M.gguf --in-place --name Mine');
    expect(await desk.refuse(CALIBRATED)).toContain('retouch');
  });

  test('is refused with --keep-existing', async () => {
    const desk = new Desk();
    await desk.run(CALIBRATED);
    await desk.run(`${CALIBRATED} --keep-existing`);
    desk.changeTemplate();
    expect(await desk.refuse(`${CALIBRATED} --keep-existing`)).toContain('tokenizer.chat_template');
  });
});

test('convert refuses a folder as its output at once, also with --overwrite', async () => {
  const desk = new Desk();
  for (const out of ['m', 'm/', 'new/']) {
    const args = ['convert', 'm', '--type', 'F16', '--out', out, '--overwrite'];
    const { code, stderr } = await runQuantd(args, { data: at('data'), directory: desk.path });
    expect([code, stderr]).toEqual([2, expect.stringContaining('--out must name a file')]);
  }
  expect(readdirSync(desk.path)).toEqual(['m']);
});
