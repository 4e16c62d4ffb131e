import { mkdtempSync, readFileSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { SourceTouched } from '../../../proto/source-changed.ts';
import { HubStore } from './hub-store.ts';
import { PlacedRanges } from './placed-ranges.ts';

test("a dry run's link does not interrupt the run that uses a download, but a write with a restored mtime does", async () => {
  const top = mkdtempSync(join(tmpdir(), 'quantd-store-'));
  const open = (name: string) => HubStore.open(join(top, name), () => expect.unreachable());
  const [used, dry] = [await open('used'), await open('dry')];
  onTestFinished(() => used.close().then(() => rmSync(top, { recursive: true })));
  const file = { file: 'weights', bytes: 3, sha256: '0'.repeat(64) };
  const path = join(used.filesDirectory, file.file);
  const write = (text: string): void => {
    writeFileSync(path, text);
    utimesSync(path, 1, 1);
  };
  write('old');
  const placed = new PlacedRanges();
  await placed.pin(file.file, path, () => expect.unreachable());

  // File times advance in steps of a few milliseconds.
  await delay(20);
  await dry.linkFrom(used, file, file, { mayCopy: false });
  expect(readFileSync(join(dry.filesDirectory, file.file), 'utf8')).toBe('old');
  await delay(20);
  await dry.drop();
  await placed.checkUnchanged(file.file);

  await delay(20);
  write('new');
  await expect(placed.checkUnchanged(file.file)).rejects.toBeInstanceOf(SourceTouched);
});
