/** Keeps `--vram` in a release's lockfile when later commands leave it out. */

import { FaultError } from '../../../proto/fault.ts';
import type { LockedOutput, PureLock } from '../../../proto/formats/lockfile.ts';
import { gpuArguments } from '../../../proto/requests/memory-arguments.ts';
import type { GpuMemory, ReleaseRequest } from '../../../proto/requests/requests.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import type { Target } from '../../core/mix/targets.ts';
import { MIX_SUFFIX } from '../../core/recipe/ftypes.ts';
import { type CardRow, rowsOf } from '../../core/release/card/card-rows.ts';
import { outputFaults } from '../shared/faults.ts';

interface EarlierRelease {
  readonly outputs: readonly LockedOutput[];
  readonly options?: PureLock['options'];
}

/** A mix gets the request's card if this run has chosen its types, and otherwise keeps its own. */
export function recordGpus(
  lock: Pick<PureLock, 'model' | 'outputs' | 'options'>,
  searched: readonly Target[],
  request: ReleaseRequest,
  earlier: EarlierRelease | undefined,
): Pick<PureLock, 'outputs' | 'options'> {
  const earlierRows = rowsOf({ ...lock, outputs: [...(earlier?.outputs ?? [])] });
  const findGpu = (row: CardRow): GpuMemory | undefined => {
    const target = searched.find(({ name }) => name === row.name);
    if (target && (request.gpu || request.overwrite)) return target.gpu;
    return earlierRows.find(
      (other) => other.name === row.name && listTypes(other) === listTypes(row),
    )?.gpu;
  };
  const gpus = new Map(rowsOf(lock).map((row) => [row.files[0], findGpu(row)]));
  const outputs = lock.outputs.map((output) => ({ ...output, gpu: gpus.get(output.file) }));
  const startsOver = (request.overwrite || request.replaceTypes) && !outputs.some(({ gpu }) => gpu);
  const gpu = request.gpu ?? (startsOver ? undefined : earlier?.options?.gpu);
  return { outputs, options: { ...lock.options, gpu } };
}

const listTypes = ({ types }: CardRow): string => types.map(([, type]) => type).join();

/** If a mix is in the way because it was made with another `--vram`, names that option in the error. */
export function explainOtherGpu(
  error: unknown,
  request: ReleaseRequest,
  existing: PureLock | undefined,
): unknown {
  const { otherPlan } = outputFaults;
  if (!(error instanceof FaultError) || error.kind.code !== otherPlan.code || !existing)
    return error;
  const row = rowsOf(existing).find(({ files }) =>
    files.some((file) => error.detail.file?.endsWith(file)),
  );
  if (row === undefined || !MIX_SUFFIX.test(row.name)) return error;
  const { gpu } = row;
  if (gpu === undefined || canonicalJson(gpu) === canonicalJson(request.gpu ?? {})) return error;
  const options = gpuArguments(gpu).join(' ');
  return new FaultError(otherPlan, {
    ...error.detail,
    why: `${row.name} was made with ${options}`,
    hint: `to keep it, repeat the command with ${options}; to replace it, add --overwrite`,
  });
}
