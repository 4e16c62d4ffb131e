/**
 * Computes the importance matrix, unless the run is given one or needs none.
 *
 *   calibration text ──▶ a pass on all machines ──▶ the imatrix file, and the Gram matrices  (read next: search-mixes.ts)
 */

import type { Calibration } from '../../core/calibration/chunks.ts';
import { matrixName } from '../../core/importance/text-names.ts';
import type { Outputs } from '../../core/run/outputs.ts';
import { nameTexts } from '../measure/measure.ts';
import { measureRequestOf } from '../measure/measure-source.ts';
import type { AfterCalibration } from '../windows/windows.ts';
import { requireSpace } from './disk-space.ts';
import { withDraftTasks } from './drafts.ts';
import { forecast } from './forecast.ts';
import { type Imatrix, toImportance } from './imatrix/run-imatrix.ts';
import {
  checkCalibratedOutputs,
  checkImatrixPlace,
  type ImatrixPlace,
  writeImatrix,
} from './imatrix/write-imatrix.ts';
import type { Run } from './open-run.ts';
import { downloadForSearch, searchTasks } from './search/search-mixes.ts';

/**
 * @param outputs with the mixes that are known already
 * @throws FaultError if the calibration cannot finish; the same request resumes it
 */
export async function calibrate(run: Run, outputs: Outputs): Promise<Imatrix> {
  const { spec, source, described, text, windows, homes, ports, report, progress, drain } = run;
  const { request, calibration } = spec;
  if (request.kind !== 'quantize' || calibration === undefined || text === undefined)
    return { importance: spec.importance, events: [] };
  const file = imatrixFile(run);
  const digests = await run.digests();
  const job = measureRequestOf({ ...request, calibration }, text, described, digests, source);
  const onBegin = () => checkBeforeMeasuring(run, file, nameTexts(job));
  // A search reads all layers on this machine, so no worker downloads its own.
  const isSearched = spec.sizes.length > 0;
  if (isSearched) await downloadForSearch(run);
  const hasSearchAhead = outputs.request.kind === 'quantize' && outputs.request.sizes !== undefined;
  const later: AfterCalibration = hasSearchAhead
    ? (_, sweep) => sweep([], () => searchTasks(run))
    : (imatrix, sweep) => withDraftTasks(run, outputs, imatrix, sweep);
  const result = await windows.measure(
    { ...job, onBegin },
    { ...ports, network: ports.network() },
    { report, progress, drain, homes, resumes: !isSearched },
    later,
  );
  const { matrix, measuredAt, moments, draftId } = result;
  const measured = result.measuredAt === undefined ? result : undefined;
  homes.downloads = measured?.chains;
  const written = await writeImatrix(matrix, file, ports, measuredAt);
  ports.offloading?.matrices.add(written.sha256);
  report(written);
  if (measured !== undefined) {
    const { file: name } = ports.splitPath(written.path);
    homes.provenance.noteResult(() => ports.openFolder(spec.outDir).remove(name));
  }
  // The finalists need the space.
  if (hasSearchAhead) await measured?.cache();
  const importance = await toImportance(matrix, request, described, ports);
  return { importance, moments, measured, draftId, events: [...result.events, written] };
}

function imatrixFile({ spec, described, ports }: Run): ImatrixPlace {
  const file = {
    directory: spec.outDir,
    file: matrixName(described.name),
    format: 'gguf',
  } as const;
  // A run that starts again finds its own file, which may have withdrawn sums.
  const hasOwnFile = (ports.offloading?.matrices.size ?? 0) > 0;
  if (spec.request.overwrite || hasOwnFile) return { ...file, onConflict: 'replace' };
  // A release has a single matrix, and so had the folders of versions before 0.5.0.
  const hasOne = spec.isRelease || !described.corrections.has('method-3');
  return { ...file, onConflict: hasOne ? 'refuse' : 'keep-both' };
}

/** Not for a matrix that is cached: repeating a finished command needs no space for sums. */
async function checkBeforeMeasuring(
  run: Run,
  file: ImatrixPlace,
  calibration: Calibration,
): Promise<void> {
  const { spec, disk, ports } = run;
  await checkImatrixPlace(file, calibration, ports);
  if (file.onConflict === 'keep-both') {
    const files = spec.expected.files.map((output) => output.file);
    await checkCalibratedOutputs(spec.outDir, files, calibration, ports);
  }
  requireSpace([...disk.required, ...disk.calibration]);
  await forecast(run, spec.passes);
}
