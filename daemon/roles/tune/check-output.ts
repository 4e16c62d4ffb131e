/** Refuses an output that could not be written, before hours of training. */

import { hex } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import { RESERVE_BYTES } from '../../core/estimate/fit.ts';
import type { CopiedFile } from '../../core/gguf/copy-plan.ts';
import { tuneFaults } from '../../core/tune/faults.ts';
import type { OutputFile } from '../../ports/index.ts';
import { outputFaults } from '../shared/faults.ts';
import type { TuneRun } from './open-inputs.ts';

/** @param temporaryBytes what the run has yet to store in the data directory */
export async function checkOutput(
  run: TuneRun,
  files: readonly CopiedFile[],
  temporaryBytes: number,
): Promise<void> {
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
  const outputs = await ports.openOutputs(directory);
  try {
    for (const planned of request.overwrite ? [] : files) {
      const there = await outputs.open(planned.file, planned.layout.fileBytes, {
        overwrite: false,
      });
      await checkOurs(planned, there).finally(() => there.close());
    }
  } finally {
    await outputs.close();
  }
  await checkSpace(run, files, temporaryBytes);
}

async function checkSpace(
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
    if (needed === 0 || needed + RESERVE_BYTES <= freeBytes) continue;
    const why = `${needed} bytes are still to be written, ${freeBytes} are free`;
    throw new FaultError(outputFaults.notEnoughDisk, { why });
  }
}

/** The header names every input, so the same header means the same command. */
async function checkOurs({ file, layout }: CopiedFile, there: OutputFile): Promise<void> {
  if (there.state === 'new') return;
  if (there.state === 'foreign') throw new FaultError(outputFaults.foreignFile, { file });
  const header = new Uint8Array(layout.header.length);
  // A crash may have come before the header was written.
  if (there.bytes < header.length && there.state === 'partial') return;
  if (there.bytes >= header.length) await there.read(0, header);
  if (hex(header) !== hex(layout.header)) throw new FaultError(outputFaults.otherPlan, { file });
}
