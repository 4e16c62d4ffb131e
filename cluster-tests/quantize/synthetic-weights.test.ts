/**
 * Goal: a model that is still on a hub is benchmarked at its own width, and in the precision of the pass.
 * Method: the real kernels multiply a synthetic matrix that is far larger than its file.
 */

import { expect, onTestFinished, test, vi } from 'vitest';
import { withWeights } from '../../daemon/adapters/disk/weights-file.ts';
import { loadForward } from '../../daemon/adapters/native/forward.ts';
import { planRegisters } from '../../daemon/core/models/forward/registers.ts';
import type { Forward, Weight } from '../../daemon/core/models/forward.ts';
import {
  benchmarkMatmul,
  multipliedWeights,
  syntheticWeight,
} from '../../daemon/roles/shared/benchmark-matmul.ts';
import { addonPath } from '../support/built.ts';
import { makeScratch } from '../support/quantd.ts';

const clock = { now: () => performance.now(), cpuSeconds: () => process.cpuUsage().user / 1e6 };

test.each(['I8', 'I16'] as const)(
  'synthetic weights can be used to benchmark %s',
  async (precision) => {
    const scratch = await makeScratch('synthetic');
    const kernels = loadForward({ addonPath, planRegisters, threads: 1 });
    onTestFinished(() => {
      kernels.close();
      return scratch.remove();
    });
    const prepareLayer = vi.spyOn(kernels, 'prepareLayer');
    // The row count is not a multiple of the file's, so the last piece is short.
    const weight: Weight = { tensor: 'up', type: 'F32', isKeptF32: false, shape: [2560, 500] };
    const layer = { weights: [weight], operations: [{ kind: 'product', weight: 'up' }], precision };
    const forward = { layers: [layer] } as unknown as Forward;
    const speed = await withWeights(scratch.path, multipliedWeights(), (path) =>
      benchmarkMatmul(forward, (each) => syntheticWeight(each, path), kernels, clock),
    );
    expect(speed).toBeGreaterThan(0);
    expect(prepareLayer.mock.lastCall).toMatchObject([
      { precision },
      [{ weight: { shape: weight.shape } }],
      [],
    ]);
  },
);
