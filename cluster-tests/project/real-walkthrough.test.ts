/**
 * Goal: the transcripts of docs/getting-started.md and the README are what quantd prints today.
 * Method: their commands run in a pseudo-terminal, with the real model. The cluster stays on loopback.
 *
 * @module-tag long
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import { afterAll, describe, expect, test } from 'vitest';
import { findDaemon } from '../../cli/client/daemon.ts';
import { root } from '../support/built.ts';
import { whyFails } from '../support/privileges.ts';
import { makeScratch } from '../support/quantd.ts';
import { isWithoutRealModel } from '../support/real-model.ts';

interface Transcript {
  readonly command: string;
  /** Without empty lines, and those that stand for left-out ones. */
  readonly lines: readonly string[];
}

function transcriptsOf(page: string): Transcript[] {
  const blocks = readFileSync(join(root, page), 'utf8').matchAll(/^```console\n\$ (.*?)^```/gms);
  return [...blocks].map(([, block = '']) => {
    const [command = '', ...lines] = block.split('\n');
    return { command, lines: lines.filter((line) => line !== '' && line !== '…') };
  });
}

const transcripts = transcriptsOf('docs/getting-started.md');
const isMembership = ({ command }: Transcript): boolean => /^quantd (up|join) /.test(command);

const scratch = await makeScratch('walkthrough');
// Other tests turn scoring off.
const { QUANTD_SCORE_CHUNKS: _, ...environment } = process.env;
const children: ChildProcess[] = [];

afterAll(async () => {
  for (const data of ['desk', 'spare'])
    await (await findDaemon(join(scratch.path, data)))?.client.end();
  for (const child of children) child.kill();
  await scratch.remove();
});

function startInTerminal(command: string, data: string) {
  const child = spawn('script', ['-qec', `stty cols 110; ${command}`, '/dev/null'], {
    cwd: scratch.path,
    env: { ...environment, LANG: 'C.UTF-8', TERM: 'xterm', QUANTD_DATA: join(scratch.path, data) },
  });
  children.push(child);
  let output = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text;
  });
  const readLines = (): string[] => stripVTControlCharacters(output).split(/ *[\r\n]+/);
  return { child, readLines };
}

test('the README shows a transcript of the walkthrough', () => {
  const shown = transcriptsOf('README.md');
  expect(shown).not.toEqual([]);
  expect(transcripts).toEqual(expect.arrayContaining(shown));
});

const why = whyFails('script', '-qec', 'true', '/dev/null');
if (why !== undefined) console.warn(`the walkthrough: left out, ${why}`);

describe.skipIf(why !== undefined || (await isWithoutRealModel('the walkthrough')))('it', () => {
  test.each(transcripts.filter((each) => !isMembership(each)))(
    'shows the output of $command',
    async ({ command, lines }) => {
      // On a busy machine, a run may be long enough for quantd to ask first.
      const answered = command.replace(/^quantd quantize .*/, '$& --yes');
      const { child, readLines } = startInTerminal(answered, 'desk');
      const [code] = await once(child, 'close');
      expect(code, readLines().join('\n')).toBe(0);
      expect(readLines()).toEqual(expect.arrayContaining([...lines]));
    },
  );

  test('shows how a second machine joins', async () => {
    const [up, joining] = transcripts.filter(isMembership);
    if (up === undefined || joining === undefined) throw new Error('a transcript is missing');
    const patience = { timeout: 60_000 };
    const desk = startInTerminal(up.command.replace('--lan', '--listen 127.0.0.1:0'), 'desk');
    const findInvite = () => desk.readLines().find((line) => /^ +qd1\S+$/.test(line));
    await expect.poll(findInvite, patience).toBeDefined();
    expect(desk.readLines()).toEqual(expect.arrayContaining([...up.lines]));
    const spare = startInTerminal(joining.command, 'spare');
    await expect.poll(() => spare.readLines().join('\n'), patience).toMatch(/invite/i);
    spare.child.stdin.write(`${findInvite()?.trim()}\n`);
    await expect
      .poll(spare.readLines, patience)
      .toEqual(expect.arrayContaining([...joining.lines]));
  });
});
