/** Advice about a run's importance matrix: how long a missing one would take, and the effects of scaling by it. */

import type { EventOf } from '../../../../proto/events/events.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { adapterNotices, givenMatrixNotices } from '../../../core/advice/scaling-notices.ts';
import { blockTypes } from '../../../core/gguf/block-types.ts';
import { forwardOf } from '../../../core/models/families.ts';
import type { OutputPlan } from '../../../core/plan/outputs.ts';
import { layerSpeed } from '../../../core/schedule/devices.ts';
import { LAYER_SHARE } from '../../../core/schedule/homes.ts';
import { channelsOf } from '../../inputs/describe-source.ts';
import { devicesOf, isWorking } from '../../shared/offers.ts';
import type { Run } from '../open-run.ts';

// From this bit width up, there is little error left to remove.
const BITS_ENOUGH = 6;
// Of the default text, with usual vocabularies.
const TOKENS = 70 * 512;

export function scalingNotices(
  { spec: { request }, described, source }: Pick<Run, 'spec' | 'source' | 'described'>,
  outputs: readonly OutputPlan[],
): EventOf<'notice'>[] {
  const names = outputs.filter(({ isScaled }) => isScaled).map(({ name }) => name);
  const isScaled = names.length > 0 && channelsOf(described).length > 0;
  const hasGivenMatrix = request.kind === 'quantize' && request.imatrix !== undefined;
  const details = adapterNotices(isScaled && source.merged === undefined ? names : []);
  const warnings = hasGivenMatrix ? givenMatrixNotices(described.model) : [];
  return [
    ...details.map((text) => ({ type: 'notice', text, kind: 'detail' }) as const),
    ...warnings.map((text) => ({ type: 'notice', text }) as const),
  ];
}

/** Tells a user who quantizes to few bits without a matrix how long computing one would take. */
export async function adviseMatrix(run: Run, outputs: readonly OutputPlan[]): Promise<void> {
  const { ports, report } = run;
  const { request } = run.spec;
  const { measured } = run.described;
  if (request.kind !== 'quantize' || request.imatrix || request.calibration) return;
  const gaining = outputs.filter(({ ftype }) => {
    const { id, blockBytes, blockElements } = blockTypes[ftype.type];
    const isWeighted = ports.kernels.info.quantizers.find(({ type }) => type === id)?.weighted;
    return isWeighted && (8 * blockBytes) / blockElements < BITS_ENOUGH;
  });
  if (gaining.length === 0 || measured === undefined) return;
  try {
    const { layers } = forwardOf(measured());
    const work = layers.reduce((sum, layer) => sum + layer.multiplications, 0);
    const others = ports.network()?.peers().filter(isWorking) ?? [];
    // The benchmark needs a file. A full disk only loses the advice; the run still succeeds.
    const own = await ports.multiplicationsPerSecond().catch(() => undefined);
    if (own === undefined) return;
    // It is not worth starting a card for, so this machine's count only if they have been timed.
    const machines = [{ ...ports.offer, multiplicationsPerSecond: own }, ...others].map(devicesOf);
    const pass = { cardShare: ports.findCardShare(layers) };
    const speed = machines.reduce((sum, devices) => sum + layerSpeed(devices, pass), 0);
    const types = [...new Set(gaining.map(({ name }) => name))];
    report({ type: 'matrix-advice', types, seconds: (TOKENS * work) / (LAYER_SHARE * speed) });
  } catch (error) {
    // A GGUF whose metadata allows no measurement gets no advice.
    if (!(error instanceof FaultError)) throw error;
  }
}
