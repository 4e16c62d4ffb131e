import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { LogFile } from '../../daemon/adapters/disk/log-file.ts';
import { renderEntry } from '../commands/logs.ts';
import { LogReader } from './log-reader.ts';

const directory = mkdtempSync(join(tmpdir(), 'quantd-log-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const logIn = (folder: string): LogFile =>
  new LogFile({
    directory: join(directory, folder),
    machine: 'nas',
    hasMessages: false,
    onLoss: (why) => expect.unreachable(why),
    fileBytesMax: 700,
    filesMax: 50,
  });

test('following the log yields every line once, across rotated files', async () => {
  const log = logIn('followed');
  const reader = new LogReader(join(directory, 'followed'));
  const written: string[] = [];
  const read: string[] = [];
  // Sometimes nothing, sometimes several files between two readings.
  for (const lines of [1, 0, 3, 20, 1, 0, 40, 2]) {
    for (let line = 0; line < lines; line++) {
      const text = `grüße ${written.length}`;
      log.write('info', text);
      written.push(text);
    }
    read.push(...((await reader.read()) ?? []).map(({ text }) => text));
    expect(read).toEqual(written);
  }
});

test('the reader picks up a log that was recreated', async () => {
  const folder = join(directory, 'anew');
  const reader = new LogReader(folder);
  expect(await reader.read()).toBeUndefined();
  const log = logIn('anew');
  for (let line = 0; line < 20; line++) log.write('info', 'old');
  expect(await reader.read()).toHaveLength(20);
  rmSync(folder, { recursive: true });
  log.write('info', 'new');
  expect((await reader.read())?.map(({ text }) => text)).toEqual(['new']);
});

test('an entry is one line, and further lines of its text are indented', () => {
  const entry = { time: '2026-11-03T12:01:02.123Z', level: 'error', machine: 'nas' } as const;
  expect(renderEntry({ ...entry, run: 3, text: 'ended' })).toEqual([
    '2026-11-03T12:01:02.123Z error nas 3        ended',
  ]);
  const [, second] = renderEntry({ ...entry, text: 'a bug\nat somewhere' });
  expect(second).toBe('  at somewhere');
});
