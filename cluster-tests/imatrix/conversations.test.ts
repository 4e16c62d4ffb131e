/**
 * Goal: conversations are measured as such without being asked for, and a release says which of its texts
 * were. Method: releases of the same texts, made again from their lockfiles.
 *
 * @module-tag long
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { lockFile } from '../../proto/formats/lockfile.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

const SOURCE = 'fixtures/tiny-gemma4-k';
let scratch: Awaited<ReturnType<typeof makeScratch>>;
const at = (...names: string[]): string => join(scratch.path, ...names);
beforeAll(async () => {
  scratch = await makeScratch('conversations');
  const messages = [
    { role: 'user', content: 'What is a whale?' },
    { role: 'assistant', content: 'A large animal of the sea.' },
  ];
  writeFileSync(at('chats.jsonl'), `${JSON.stringify({ messages })}\n`.repeat(40));
  writeFileSync(
    at('plain.txt'),
    'Call me Ishmael. Some years ago, I thought I would sail.\n'.repeat(20),
  );
});
afterAll(() => scratch.remove());

async function run(...args: string[]): Promise<RunEvent[]> {
  const events = parseEvents(await mustRunQuantd([...args, '--json'], { data: at('data') }));
  return events as unknown as RunEvent[];
}

function calibrationIn(events: readonly RunEvent[]): EventOf<'calibration'> | undefined {
  return events.find((event) => event.type === 'calibration');
}

test.each([
  ['as they are', [], [true, false]],
  ['as they stand', ['--no-chat'], [false, false]],
])('reproduces a release calibrated on conversations %s', async (name, option, chats) => {
  const texts = `${at('chats.jsonl')},${at('plain.txt')}`;
  const args = ['--type', 'Q4_K_M', '--calibration', texts, '--ctx', '64', '--chunks', '3'];
  const out = at(name.replaceAll(' ', '-'));
  const made = await run('release', SOURCE, ...args, ...option, '--name', 'Chats', '--out', out);
  expect(calibrationIn(made)?.files.map(({ chat }) => chat)).toEqual(chats);
  const notices = made.flatMap((event) => (event.type === 'notice' ? [event.text] : []));
  expect(notices.some((text) => text.includes('--no-chat'))).toBe(chats[0]);

  const folder = join(out, 'Chats-GGUF');
  const { lock } = lockFile.parse(
    JSON.parse(readFileSync(join(folder, 'quantd.lock.json'), 'utf8')),
  );
  expect(lock.calibration?.options.chat).toBe(false);
  const again = await run('reproduce', folder, '--source', SOURCE, '--calibration', texts);
  expect(calibrationIn(again)).toMatchObject({ sha256: lock.calibration?.tokens });
  expect(again.find(({ type }) => type === 'reproduced')).toMatchObject({ isSame: true });
});
