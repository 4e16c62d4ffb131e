/**
 * Rejects a run that could not finish, before any slow step.
 *
 *   outputs as they will be ──▶ preflight ──▶ is there space and memory, may they be written there, is another run's file in the way
 *
 * A run that passes may still be refused later: existing outputs are compared completely once the
 * importance is known.
 */

import { FaultError } from '../../../proto/fault.ts';
import { listOutputFiles, type OutputFileName } from '../../core/run/outputs.ts';
import type { RunSpec } from '../../core/run/run-spec.ts';
import { inTurns } from '../../util/in-turns.ts';
import { hasOtherTensors } from '../outputs/find-previous.ts';
import { outputFaults } from '../shared/faults.ts';
import { allocatedBytes, requireSpace } from './disk-space.ts';
import { requireMemory } from './imatrix/memory-use.ts';
import type { Run } from './open-run.ts';
import { findExisting, hasOtherSize, recordOutputs } from './output-records.ts';
import type { RunPorts } from './run-ports.ts';

/** @throws FaultError notEnoughDisk, notEnoughMemory, foreignFile, otherPlan, or a fault of the disk */
export async function preflight({
  spec,
  strategy: { disk },
  ports,
  report,
}: Pick<Run, 'spec' | 'strategy' | 'ports' | 'report'>): Promise<void> {
  if (disk.required.some((part) => part.disk?.freeBytes === Number.POSITIVE_INFINITY)) {
    const text =
      'a disk of this run does not report its free space, so quantd assumes that there is enough';
    report({ type: 'notice', text });
  }
  requireSpace(disk.required);
  const { outputs, source, importance, expected, sizes } = spec;
  // The calibration checks its own space, but only after such a search.
  if (spec.hasShortPass && (await allocatedBytes(spec.outDir, expected.mixes.flat(), ports)) === 0)
    requireSpace([...disk.required, ...disk.calibration]);
  const files =
    sizes.length > 0
      ? await inTurns(listOutputFiles(outputs, source, importance), ports.clock)
      : expected.files;
  const claim = { ...spec, expected: { ...expected, files } };
  await claimOutputs(claim, ports);
  const { calibration } = spec.passes;
  if (calibration !== undefined) requireMemory(calibration, disk.pagesSums, ports);
}

interface Claim extends Pick<RunSpec, 'request' | 'outDir'> {
  readonly expected: Pick<RunSpec['expected'], 'named' | 'files'>;
}

/** Checks the files that exist already, and records what the run begins. */
export async function claimOutputs(
  { request, outDir, expected }: Claim,
  ports: RunPorts,
): Promise<void> {
  const { overwrite } = request;
  const directory = await ports.openOutputs(outDir);
  try {
    for (const { file, layout } of overwrite ? [] : expected.named) {
      const there = await directory.open(file, 0, { overwrite: false });
      try {
        if (there.state === 'foreign') throw new FaultError(outputFaults.foreignFile, { file });
        if (there.state !== 'new' && (await hasOtherTensors(there, { file, layout }))) {
          throw new FaultError(outputFaults.otherPlan, { file, why: 'it has different tensors' });
        }
      } finally {
        await there.close();
      }
    }
    if (!overwrite) await checkMixes(outDir, expected.files, ports);
    await recordOutputs(outDir, expected.files, request, ports);
  } finally {
    await directory.close();
  }
}

/** Mixes of nearly the same size have the same name. @throws FaultError otherPlan */
async function checkMixes(
  outDir: string,
  files: readonly OutputFileName[],
  ports: RunPorts,
): Promise<void> {
  const existing = await findExisting(outDir, files, ports);
  for (const { file, mixBytes } of files) {
    const record = existing.get(file)?.record;
    if (record === undefined || !hasOtherSize(record, { mixBytes })) continue;
    const why = `it is a mix of ${record.mixBytes} bytes, but this run asks for ${mixBytes}`;
    throw new FaultError(outputFaults.otherPlan, { file, why });
  }
}
