/** Tells a user whose model was trained for a 4-bit grid how to keep it, which ordinary types do not. */

import { FaultError } from '../../../../proto/fault.ts';
import { blockTypes } from '../../../core/gguf/block-types.ts';
import { GRID_TYPE } from '../../../core/importance/channel-scales.ts';
import { isOnGrid } from '../../../core/mix/choose-mix.ts';
import { elementsOf } from '../../../core/models/metadata/size-label.ts';
import { sourceType } from '../../../core/models/row-groups.ts';
import type { OutputPlan } from '../../../core/plan/outputs.ts';
import { sampleErrors } from '../../quantize/sample-errors.ts';
import type { Run } from '../open-run.ts';

/** Looks at a few rows of the largest matrix of any layer: where only experts are on a grid, that is theirs. */
export async function adviseGrid(run: Run, outputs: readonly OutputPlan[]): Promise<void> {
  const { spec, source, described, ports, report, drain } = run;
  if (spec.request.kind !== 'quantize' || source.remote !== undefined) return;
  if (described.measured === undefined || outputs.some(({ keepsGrid }) => keepsGrid)) return;
  const isRounded = (name: string): boolean =>
    outputs.some(({ types }) => blockTypes[types.get(name) ?? 'F32'].quantized);
  const [tensor] = described.model.tensors
    .filter((one) => one.name.startsWith('blk.') && isRounded(one.name))
    .filter((one) => !blockTypes[sourceType(one)].quantized)
    .toSorted((a, b) => elementsOf(b.shape) - elementsOf(a.shape));
  if (tensor === undefined) return;
  try {
    const wanted = { tensor, importance: undefined, types: [] };
    if (!isOnGrid(await sampleErrors(wanted, { source, kernels: ports.kernels }, drain))) return;
  } catch (error) {
    // The outputs are finished, whatever has become of the source since.
    if (error instanceof FaultError) return;
    throw error;
  }
  report({
    type: 'notice',
    text: `this model was trained for a 4-bit grid (QAT), which ordinary types miss; --type ${GRID_TYPE} --best keeps it, with far less error`,
  });
}
