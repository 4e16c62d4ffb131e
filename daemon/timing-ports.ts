/** Creates the ports with which runs time this machine: CPU clocks, and the cache of benchmarks. */

import { statSync } from 'node:fs';
import { cpus } from 'node:os';
import { buildText } from '../proto/build.ts';
import { openDurableFiles } from './adapters/disk/durable-files.ts';
import type { Addon } from './adapters/native/kernels.ts';
import { cpuSeconds } from './adapters/system/cpu-clock.ts';
import type { Clock } from './ports/index.ts';
import type { RunPorts } from './roles/runs/run-ports.ts';
import { probeMachine } from './roles/shared/benchmark-types.ts';
import { recallSpeed, SpeedCache } from './roles/shared/speed-cache.ts';
import type { Settings } from './settings.ts';

interface TimingOptions {
  readonly settings: Settings;
  readonly kernels: Addon;
  readonly clock: Clock;
  readonly tools: Pick<RunPorts, 'multiplicationsPerSecond'>;
  /** Whether the daemon has announced its speeds to a cluster. */
  readonly isMember: boolean;
}

export function timingPorts({
  settings,
  kernels,
  clock,
  tools: { multiplicationsPerSecond },
  isMember,
}: TimingOptions): Pick<RunPorts, 'spentSeconds' | 'speeds' | 'multiplicationsPerSecond'> {
  const kernelSeconds = (): number => {
    const { compute, hash } = kernels.spent();
    return cpuSeconds(() => compute + hash);
  };
  const speeds = new SpeedCache({
    files: openDurableFiles(settings.dataDirectory),
    describeMachine: () => describeMachine(settings, kernels),
    probe: () => probeMachine(kernels, { ...clock, cpuSeconds: kernelSeconds }, cpuSeconds),
    date: () => new Date(),
  });
  const recallMatmul = (): Promise<number> =>
    speeds.use((known) => recallSpeed(known, 'matmul', multiplicationsPerSecond));
  return {
    spentSeconds: () => ({ kernels: kernelSeconds(), process: cpuSeconds() }),
    speeds,
    // Estimates compare this speed with the announced ones, so a member keeps what it measured when it started.
    multiplicationsPerSecond: isMember ? multiplicationsPerSecond : recallMatmul,
  };
}

function describeMachine(settings: Settings, { info }: Addon): string {
  // A checkout with changes keeps its commit when its kernels are rebuilt.
  const builtAt = statSync(settings.addonPath, { throwIfNoEntry: false })?.mtimeMs;
  return [buildText(settings), builtAt, cpus()[0]?.model, info.isa, info.threads].join(', ');
}
