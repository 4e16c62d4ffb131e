/**
 * Goal: mixes, refined blocks and scores come through a delivery unchanged, and a spread release can be resumed
 * and extended.
 * Method: the coordinator's own machine takes the run, through the same steps as a member.
 *
 * @module-tag long
 */

import { existsSync, mkdirSync, rmdirSync } from 'node:fs';
import { afterAll, expect, test } from 'vitest';
import { OUTPUT_RECORDS_FILE } from '../../proto/formats/output-records.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';
import { soakTest } from '../support/soak.ts';
import { openQueue } from './queue.ts';

const queue = await openQueue(['a'], []);
afterAll(queue.close);

const best = ['--best', '--type', 'Q4_K_M', '--ctx', '16', '--chunks', '4', '--score-chunks=1'];

soakTest(
  'a --best release is the same with and without --spread',
  async () => {
    const nas = await queue.start('nas', ['up', '--no-invite', '--listen', '127.0.0.1:0']);
    await startRun([...queue.release('spread'), ...best, '--spread'], nas.data).done;
    await mustRunQuantd([...queue.release('alone'), ...best]);
    await queue.expectSame('spread', 'a');
    expect(queue.text('spread', 'a', 'README.md')).toBe(queue.text('alone', 'a', 'README.md'));
  },
  600_000,
);

test('a release interrupted during collection resumes with the same bytes', async () => {
  await mustRunQuantd([...queue.release('undisturbed'), ...best]);
  const spread = [...queue.release('resumed'), ...best, '--spread'];
  const data = queue.at('data');
  // A directory in its place stops the run just before it writes this record, as a crash could.
  const record = queue.at('resumed', 'a-GGUF', OUTPUT_RECORDS_FILE);
  mkdirSync(record, { recursive: true });
  const stopped = parseEvents(await runQuantd(spread, { data }));
  expect(stopped.at(-1)).toMatchObject({ code: 'QD-6101', file: OUTPUT_RECORDS_FILE });

  rmdirSync(record);
  const { stdout } = await mustRunQuantd(spread, { data });
  expect(stdout).not.toContain('not spread');
  expect(digestsOf(queue.at('resumed', 'a-GGUF'))).toEqual(
    digestsOf(queue.at('undisturbed', 'a-GGUF')),
  );
});

test('an ordinary run can add a type to a --spread release', async () => {
  const spread = [...queue.release('extended'), '--no-score', '--spread', '--type'];
  await mustRunQuantd([...spread, 'Q8_0']);
  const { stdout } = await mustRunQuantd([...spread, 'Q4_0', '--calibration=none']);
  expect(stdout).toContain('this run is not spread');
  for (const type of ['Q8_0', 'Q4_0'])
    expect(existsSync(queue.at('extended', 'a-GGUF', `a-${type}.gguf`))).toBe(true);
  await mustRunQuantd(['verify', queue.at('extended', 'a-GGUF')]);
});
