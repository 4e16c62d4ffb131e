/**
 * Rejects a run that could not finish, before any slow step.
 *
 *   outputs as they will be ──▶ preflight ──▶ is there space and memory, may they be written there, is another run's file in the way
 *
 * A run that passes may still be refused later: existing outputs are compared completely once the imatrix is known.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { OutputFileName } from '../../core/run/outputs.ts';
import type { RunSpec } from '../../core/run/run-spec.ts';
import { readHeader } from '../outputs/find-previous.ts';
import { outputFaults } from '../shared/faults.ts';
import { checkOutputs, isOfOtherVersion, listFiles } from './check-outputs.ts';
import { allocatedBytes, requireSpace } from './disk-space.ts';
import { requireMemory } from './imatrix/memory-use.ts';
import type { Run } from './open-run.ts';
import { readRecords, recordOutputs } from './output-records.ts';
import type { RunPorts } from './run-ports.ts';

/** @throws FaultError notEnoughDisk, notEnoughMemory, foreignFile, otherPlan, or a fault of the disk */
export async function preflight(run: Run): Promise<void> {
  const { spec, ports, report } = run;
  const { disk } = run.strategy;
  await checkOutputs(run);
  await restartOtherVersions(run);
  if (disk.required.some((part) => part.disk?.freeBytes === Number.POSITIVE_INFINITY)) {
    const text =
      'a disk of this run does not report its free space, so quantd assumes that there is enough';
    report({ type: 'notice', text });
  }
  requireSpace(disk.required, spec.outDir);
  const { expected } = spec;
  // The calibration checks its own space, but only after such a search.
  if (spec.hasShortPass && (await allocatedBytes(spec.outDir, expected.mixes.flat(), ports)) === 0)
    requireSpace([...disk.required, ...disk.calibration]);
  await claimOutputs(spec, await listFiles(run), ports);
  const { calibration } = spec.passes;
  if (calibration !== undefined) requireMemory(calibration, disk.pagesSums, ports);
}

/** A dry run fails on the files that the run would fail on. `quantd plan` only names them. */
export async function checkDryRun(run: Run): Promise<void> {
  const { spec, report } = run;
  try {
    await checkOutputs(run);
  } catch (error) {
    const isForecast = spec.request.kind === 'quantize' && spec.request.isForecast;
    if (!isForecast || !(error instanceof FaultError)) throw error;
    if (error.kind !== outputFaults.otherPlan && error.kind !== outputFaults.foreignFile) return;
    report({
      type: 'notice',
      text: `the run would need --overwrite to replace ${error.detail.file}`,
    });
  }
}

/** Records the files that the run begins. @throws FaultError if another process uses the directory */
export async function claimOutputs(
  { request, outDir }: Pick<RunSpec, 'request' | 'outDir'>,
  files: readonly OutputFileName[],
  ports: RunPorts,
): Promise<void> {
  const directory = await ports.openOutputs(outDir);
  await recordOutputs(outDir, files, request, ports).finally(() => directory.close());
}

/** Deletes the unfinished outputs of another version, which may compute other blocks. */
async function restartOtherVersions({
  spec: { outDir, expected },
  ports,
  report,
}: Run): Promise<void> {
  const records = await readRecords(outDir, ports);
  for (const { file } of [...expected.named, ...expected.mixes.flat()]) {
    const record = records.get(file);
    if (!isOfOtherVersion(record, ports)) continue;
    const directory = await ports.openOutputs(outDir);
    try {
      const there = await directory.open(file, 0, { overwrite: false });
      const reading =
        there.state === 'partial' ? readHeader(there, file) : Promise.resolve(undefined);
      const found = await reading.finally(() => there.close());
      // A part has its full length from the start, unlike a download that has taken the name of a deleted output.
      if (found === undefined || found.gguf.fileBytes !== there.bytes) continue;
      await (await directory.open(file, 0, { overwrite: true })).close();
      report({
        type: 'notice',
        text: `restarting ${file}: another version of quantd has begun it`,
      });
    } finally {
      await directory.close();
    }
  }
}
