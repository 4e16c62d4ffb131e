/** Refuses an output that could not be written, before hours of training. */

import { FaultError } from '../../../proto/fault.ts';
import type { CopiedFile } from '../../core/gguf/copy-plan.ts';
import { readExtentJournal } from '../../core/plan/extent-journal.ts';
import { tuneFaults } from '../../core/tune/faults.ts';
import type { OutputDirectory, OutputFile } from '../../ports/index.ts';
import { copyId } from '../runs/copy-gguf.ts';
import { outputFaults } from '../shared/faults.ts';
import { checkFreeSpace } from '../shared/free-space.ts';
import type { TuneRun } from './tune-ports.ts';

/** A file that is already at an output's path. */
export interface ExistingOutput {
  readonly file: string;
  readonly state: OutputFile['state'];
  readonly hasSameInputs: boolean;
}

/** @throws FaultError QD-5323 */
export async function checkNotInput(run: TuneRun, files: readonly CopiedFile[]): Promise<void> {
  const { request, ports } = run;
  const { directory } = ports.splitPath(request.out);
  const paths = files.flatMap(({ file }) => [`${directory}/${file}`, `${directory}/${file}.part`]);
  for (const input of [run.source, run.file]) {
    await input.use(async (open) => {
      for (const file of paths) {
        if (await open.isAt?.(file)) throw new FaultError(tuneFaults.ownInput, { file });
      }
    }, false);
  }
}

/** @throws FaultError QD-6001 or QD-6002 for a file that would have to be replaced without --overwrite */
export async function findExisting(
  { request, ports: { sha256 } }: TuneRun,
  directory: OutputDirectory,
  files: readonly CopiedFile[],
  inputsId: string,
): Promise<ExistingOutput[]> {
  const compareInputs = async (planned: CopiedFile, opened: OutputFile): Promise<boolean> => {
    if (opened.state !== 'partial' && opened.state !== 'sealed') return false;
    const journal = await opened.readJournal();
    const id = copyId(sha256, planned, inputsId);
    return readExtentJournal(sha256, journal, id, planned.extents.length) !== undefined;
  };
  const existing: ExistingOutput[] = [];
  for (const planned of files) {
    const { file, layout } = planned;
    const opened = await directory.open(file, layout.fileBytes, { overwrite: false });
    const { state } = opened;
    const hasSameInputs = await compareInputs(planned, opened).finally(() => opened.close());
    if (state !== 'new') existing.push({ file, state, hasSameInputs });
  }
  const other = existing.find(({ hasSameInputs }) => !hasSameInputs);
  if (other === undefined || request.overwrite) return existing;
  const fault = other.state === 'foreign' ? outputFaults.foreignFile : outputFaults.otherPlan;
  throw new FaultError(fault, { file: other.file });
}

/** @param temporaryBytes what the run has yet to store in the data directory */
export async function checkSpace(
  { request, ports }: TuneRun,
  files: readonly CopiedFile[],
  temporaryBytes: number,
): Promise<void> {
  const { directory } = ports.splitPath(request.out);
  const names = files.map(({ file }) => file);
  const out = await ports.freeSpaceOf(directory, names);
  const data = await ports.freeSpaceOf(ports.dataDirectory, []);
  const fileBytes = files.reduce((sum, { layout }) => sum + layout.fileBytes, 0);
  const outBytes = Math.max(0, fileBytes - (out?.allocatedBytes ?? 0));
  for (const space of [out, data]) {
    if (space === undefined) continue;
    const { disk, freeBytes } = space;
    const needed = (disk === out?.disk ? outBytes : 0) + (disk === data?.disk ? temporaryBytes : 0);
    checkFreeSpace(space === out ? directory : ports.dataDirectory, needed, freeBytes);
  }
}
