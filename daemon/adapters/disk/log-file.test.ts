import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { HOSTILE } from '../../../cluster-tests/support/hostile-text.ts';
import type { LogEntry } from '../../../proto/formats/log-entry.ts';
import { LogFile, type LogFileOptions } from './log-file.ts';

let directory = '';
beforeEach(() => {
  directory = join(mkdtempSync(join(tmpdir(), 'quantd-log-')), 'log');
});
afterEach(() => rmSync(join(directory, '..'), { recursive: true, force: true }));

const losses: string[] = [];
function opened(options: Partial<LogFileOptions> = {}): LogFile {
  losses.length = 0;
  const onLoss = (why: string): number => losses.push(why);
  return new LogFile({ directory, machine: 'nas', hasMessages: false, onLoss, ...options });
}

const textOf = (file: string): string => readFileSync(join(directory, file), 'utf8');
const entriesOf = (file: string): LogEntry[] =>
  textOf(file)
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as LogEntry);

test('a line has time, level, machine and run, and is on disk when write returns', () => {
  opened().write('warn', 'a "word"\nand another', { run: 3 });
  const [entry, ...others] = entriesOf('000001.log');
  expect(entry).toMatchObject({
    level: 'warn',
    machine: 'nas',
    run: 3,
    text: 'a "word"\nand another',
  });
  expect(Math.abs(Date.parse(entry?.time ?? '') - Date.now())).toBeLessThan(60_000);
  expect(others).toEqual([]);
  expect(statSync(join(directory, '000001.log')).mode & 0o077).toBe(0);
});

test('untrusted names cannot put control characters in the log file', () => {
  opened().write('info', HOSTILE.join(), { peer: HOSTILE.join('') });
  expect(textOf('000001.log').trimEnd()).not.toMatch(/[\p{C}\p{Zl}\p{Zp}]/u);
  expect(entriesOf('000001.log')).toMatchObject([{ text: HOSTILE.join(), peer: HOSTILE.join('') }]);
});

test('rotation limits the size and number of files, and keeps the newest lines', () => {
  const log = opened({ fileBytesMax: 1000, filesMax: 3 });
  for (let line = 0; line < 100; line++) log.write('info', `line ${line}`);
  const files = readdirSync(directory).sort();
  expect(files).toHaveLength(3);
  for (const file of files) expect(statSync(join(directory, file)).size).toBeLessThanOrEqual(1000);
  const lines = files.flatMap(entriesOf).map(({ text }) => text);
  expect(lines.at(-1)).toBe('line 99');
  expect(lines).toEqual(lines.map((_, index) => `line ${100 - lines.length + index}`));
  expect(losses).toEqual([]);
});

test('a line that a crash has cut does not swallow the next one', () => {
  mkdirSync(directory);
  writeFileSync(join(directory, '000007.log'), '{"time":"2026-0');
  opened().write('info', 'after the crash');
  const lines = textOf('000007.log').trimEnd().split('\n');
  expect(lines).toHaveLength(2);
  expect(JSON.parse(lines[1] ?? '')).toMatchObject({ text: 'after the crash' });
});

test('masks secrets anywhere in a message', () => {
  const log = opened();
  log.hide('correct-horse');
  const invite = `qd1${'a2b3c4d5'.repeat(20)}`;
  const secrets = [invite, 'hf_AbCdEfGhIjKl', 'correct-horse', 'battery-staple', 'user:pass'];
  log.write('error', `cannot join with ${invite}: no way`);
  log.write('error', `cannot join with ${invite.slice(0, 60)}\n   ${invite.slice(60)}`);
  log.write(
    'error',
    'the hub refused hf_AbCdEfGhIjKl (correct-horse), see https://user:pass@hub/x',
  );
  log.write('error', 'Headers.append: "Bearer battery-staple" is an invalid header value');
  const text = textOf('000001.log');
  for (const secret of secrets) expect(text).not.toContain(secret);
  expect(text).not.toContain(invite.slice(60, 80));
  expect(text).toContain('no way');
  expect(text).toContain('is an invalid header value');
});

test('lines that cannot be written are dropped with one complaint, and counted once writing works again', () => {
  writeFileSync(directory, 'a file where the folder should be');
  const log = opened();
  for (let line = 0; line < 3; line++) log.write('info', `line ${line}`);
  expect(losses).toHaveLength(1);
  rmSync(directory);
  log.write('info', 'better');
  expect(entriesOf('000001.log').map(({ text }) => text)).toEqual([
    '3 lines before this could not be written',
    'better',
  ]);
});

// The device that is always full.
test.skipIf(process.platform !== 'linux')('logging to a full disk does not throw', () => {
  mkdirSync(directory);
  symlinkSync('/dev/full', join(directory, '000001.log'));
  opened().write('info', 'a line');
  expect(losses[0]).toContain('ENOSPC');
});

test('a deleted log file is recreated', () => {
  const log = opened();
  log.write('info', 'first');
  rmSync(directory, { recursive: true });
  log.write('info', 'second');
  expect(entriesOf('000001.log').map(({ text }) => text)).toEqual(['second']);
});
