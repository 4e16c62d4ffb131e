/**
 * Goal: a machine whose memory is broken is found and named, and the outputs are right all the same.
 *
 * Method: three daemons, of which one changes a bit of what its kernels make and signs for it.
 *
 * @module-tag long
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { cryptography } from '../../daemon/adapters/disk/cryptography.ts';
import { readAttestation } from '../../daemon/core/release/read-attestations.ts';
import { root } from '../support/built.ts';
import { endDaemons, startDaemon } from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeScratch, mustRunQuantd, parseEvents } from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
beforeAll(async () => {
  scratch = await makeScratch('repeats');
});
afterAll(async () => {
  await endDaemons();
  await scratch.remove();
});

test('if all tasks are rechecked, a machine that flips one bit is reported and its work is redone', async () => {
  const at = (name: string): string => join(scratch.path, name);
  const args = ['quantize', 'fixtures/tiny-gemma4', '--type', 'Q4_K_M', '--yes'];
  await mustRunQuantd([...args, '--out', at('alone')]);

  const up = ['up', '--listen', '127.0.0.1:0', '--repeat', '100', '--threads', '1'];
  const nas = await startDaemon([...up, '--name', 'nas'], { data: at('nas') });
  const join_ = (name: string, environment = {}): ReturnType<typeof startDaemon> =>
    startDaemon(['join', nas.token, '--name', name, '--threads', '1'], {
      ...{ data: at(name), environment },
    });
  await join_('sound');
  const preload = `--require=${JSON.stringify(join(root, 'cluster-tests/support/broken-memory.cjs'))}`;
  await join_('broken', { NODE_OPTIONS: preload, BROKEN_COLUMNS: '256' });

  const run = await mustRunQuantd([...args, '--out', at('together'), '--json'], {
    data: nas.data,
  });
  const found = parseEvents(run).filter(({ type }) => type === 'mismatch');
  expect(found).toEqual([expect.objectContaining({ name: 'broken' })]);
  expect(digestsOf(at('together'))).toEqual(digestsOf(at('alone')));
  // Anyone can hold it to its word.
  const [{ evidence, unit, digest, peer }] = found as [Record<string, string>];
  const line = readAttestation(evidence ?? '', 1, cryptography.verify);
  expect(line.peer).toBe(peer);
  expect(line.units).toContainEqual([unit, digest]);
});
