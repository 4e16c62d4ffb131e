/** Deletes the unfinished outputs of a command whose source was modified, so that it can run again on the new weights. */

import type { RunRequest } from '../../proto/requests/requests.ts';
import { listOutputDirectories } from './runs/output-paths.ts';
import { readRecords } from './runs/output-records.ts';
import type { RunPorts } from './runs/run-ports.ts';

/** Finished outputs stay, and so do the files of other commands. */
export async function discardUnfinished(request: RunRequest, ports: RunPorts): Promise<void> {
  const digest = ports.command?.digest;
  if (digest === undefined) return;
  for (const path of await listOutputDirectories(request, ports)) {
    const records = [...(await readRecords(path, ports)).values()];
    const names = new Set(await ports.openFolder(path).list());
    const unfinished = records.filter(
      ({ file, command }) => command === digest && names.has(`${file}.part`) && !names.has(file),
    );
    if (unfinished.length === 0) continue;
    const directory = await ports.openOutputs(path);
    try {
      for (const { file } of unfinished) {
        const there = await directory.open(file, 0, { overwrite: false });
        await there.close();
        if (there.state !== 'partial') continue;
        const emptied = await directory.open(file, 0, { overwrite: true });
        await emptied.close();
      }
    } finally {
      await directory.close();
    }
  }
}
