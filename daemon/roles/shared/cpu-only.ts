/** Keeps work away from the graphics cards, because it checks another machine's result. */

import type { ForwardKernels, ForwardOptions, Kernels, PreparedLayer } from '../../ports/index.ts';
import type { Offer } from './offers.ts';

interface ComputingPorts {
  readonly offer: Offer;
  readonly kernels: Kernels;
  readonly openForward: (options?: ForwardOptions) => ForwardKernels;
}

export function quantizingOnCpu<Own extends Kernels>(kernels: Own): Own {
  const quantize: Kernels['quantize'] = (job) => kernels.quantize({ ...job, mayUseGpu: false });
  return { ...kernels, quantize };
}

export function runningOnCpu(layer: PreparedLayer): PreparedLayer {
  return { ...layer, run: (job, signal) => layer.run({ ...job, isCpuOnly: true }, signal) };
}

export function onCpuOnly<Ports extends ComputingPorts>(ports: Ports): Ports {
  return {
    ...ports,
    offer: { ...ports.offer, cards: undefined },
    kernels: quantizingOnCpu(ports.kernels),
    openForward: (options) => ports.openForward({ ...options, mayUseGpu: false }),
  };
}
