/** Gives a daemon the emulated card of kernels/gpu/emulator, and reads what the card has done in a run. */

import process from 'node:process';
import { expect } from 'vitest';
import type { GpuTestOptions } from '../../daemon/adapters/gpu/card.ts';
import type { GpuWork } from '../../proto/events/gpu-work.ts';
import { listNotices } from '../gpu-faults/commands.ts';
import { emulatedDriver } from '../support/built.ts';
import { parseEvents, type Run } from '../support/quantd.ts';

/** For `skipIf`. */
export function isWithoutEmulator(what: string): boolean {
  const isMissing = process.platform !== 'linux';
  if (isMissing) console.warn(`${what}: skipped, the emulated card needs Linux.`);
  return isMissing;
}

/** @param settings as kernels/gpu/emulator/driver.cpp lists them */
export function withEmulatedCard(
  settings: Readonly<Record<string, string | number>> = {},
  options: GpuTestOptions = {},
): Record<string, string> {
  const listed = Object.entries(settings).map(([name, value]) => `${name}=${value}`);
  return {
    QUANTD_EMULATED_GPU: listed.join(),
    QUANTD_GPU_TEST: JSON.stringify({ library: emulatedDriver, skipsBenchmark: true, ...options }),
  };
}

export function readGpuWork(run: Run): GpuWork | undefined {
  const done = parseEvents(run).findLast(({ type }) => type === 'done');
  return done?.['gpu'] as GpuWork | undefined;
}

/** Every layer and every refined block ran on the card, and the CPU repeated at least a hundredth of both. */
export function expectAllOnCard(run: Run): void {
  const work = readGpuWork(run);
  expect(work, listNotices(run).join('\n')).toMatchObject({
    layers: { cpu: 0 },
    weights: { cpu: 0 },
  });
  expect(run.stdout).not.toContain('goes on on the CPU');
  for (const share of [work?.layers, work?.weights]) {
    expect(share?.gpu).toBeGreaterThan(0);
    expect(share?.checked).toBeGreaterThanOrEqual((share?.gpu ?? 0) / 100);
  }
}
