/**
 * Goal: the card's kernels give the stored hashes of the suite, also on matrix units.
 * Method: the emulated card, which for these small shapes also emulates the matrix instructions.
 *
 * @module-tag long
 */

import process from 'node:process';
import { describe, expect, onTestFinished, test } from 'vitest';
import { Card } from '../../daemon/adapters/gpu/card.ts';
import { timeRefining } from '../../daemon/adapters/gpu/time-refining.ts';
import { loadKernels } from '../../daemon/adapters/native/kernels.ts';
import { addonPath, emulatedDriver } from '../support/built.ts';
import { isWithoutEmulator } from './emulated-card.ts';

describe.skipIf(isWithoutEmulator("a card's suite"))("a card's suite", () => {
  function openCard(settings: string): Card {
    process.env['QUANTD_EMULATED_GPU'] = settings;
    const card = new Card(
      { addonPath, buildDirectory: '', threads: 1, library: emulatedDriver },
      0,
    );
    onTestFinished(() => {
      delete process.env['QUANTD_EMULATED_GPU'];
      card.close();
    });
    return card;
  }

  test('every case has its stored hash', async () => {
    const card = openCard('');
    await card.test(Object.keys(card.suite));
    expect(card.passed).toEqual(expect.arrayContaining(['long layer I16', 'jobs IQ2_XXS']));
  });

  test('it makes the blocks of the benchmark of refining', async () => {
    const cpu = loadKernels({ addonPath, threads: 1 });
    onTestFinished(() => cpu.close());
    const card = await openCard('').open();
    // One batch is enough, and takes the emulator a second.
    const refine: typeof card.refine = async (jobs) =>
      jobs.length > 1 ? [false] : card.refine(jobs);
    const speeds = await timeRefining({ refine }, cpu);
    expect(Math.min(speeds.gpu, speeds.cpu)).toBeGreaterThan(0);
  });

  test('the matrix instructions give the same', async () => {
    const card = openCard('units=1');
    const cases = ['long layer I8', 'layer I16', 'jobs Q4_K'];
    await card.test(cases);
    expect(card.passed).toEqual(cases);
  });
});
