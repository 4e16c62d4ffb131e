/**
 * Goal: `quantd doctor` says why a graphics card is not used.
 * Method: the emulated card, with a fault at a time.
 *
 * @module-tag long
 */

import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { isWithoutEmulator, withEmulatedCard } from '../gpu/emulated-card.ts';
import { emulatedDriver } from '../support/built.ts';
import { Patient } from './patient.ts';

function install(patient: Patient, ...card: Parameters<typeof withEmulatedCard>): void {
  const variables = Object.entries(withEmulatedCard(...card));
  patient.profile = variables.map(([name, value]) => `export ${name}='${value}'`).join('\n');
}

describe.skipIf(isWithoutEmulator('doctor gpu'))('doctor gpu', () => {
  test('reports a card that is too old or miscomputes, and kernels that are missing', async () => {
    const patient = await Patient.make();
    install(patient, { major: 7 });
    await patient.finds('gpu', {
      'gpu-unusable': /Emulated card is not used: it is older than the RTX 30/,
    });
    install(patient, { wrong: 'MatmulI8:1' });
    await patient.finds('gpu', { 'gpu-wrong': /self-test "layer I8".*overclocking/ });
    const library = join(patient.home, 'driver.so');
    copyFileSync(emulatedDriver, library);
    install(patient, {}, { library });
    patient.profile += '\nexport QUANTD_CLANG=none';
    const found = await patient.finds('gpu', { 'gpu-kernels-missing': /install clang 21/ });
    expect(found['gpu-kernels-missing']?.command).toMatch(/build\.mjs --ptx/);
  });

  test('gives the speeds of a card that works, or the limit that keeps it off', async () => {
    const patient = await Patient.make();
    install(patient);
    const { stdout } = await patient.type('quantd doctor gpu --json');
    expect(stdout).toMatch(/slower than the CPU: \d+ G multiplications a second against/);
    const off = await patient.type('quantd limits --gpu off >&2 && quantd doctor gpu --json');
    expect(off.stdout).toMatch(/the card is not used: .*--gpu/);
  });
});
