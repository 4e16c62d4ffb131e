/** Finds and deletes the unfinished outputs of a command. Finished outputs stay, and so do the files of other commands. */

import type { RunRecord } from '../../proto/formats/run-record.ts';
import type { HeldItem } from '../../proto/reports/held-data.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { digestCommand } from '../core/ids/command-digest.ts';
import type { HeldData } from '../ports/index.ts';
import { findNamedOutput, listOutputDirectories } from './runs/output-paths.ts';
import { readRecords } from './runs/output-records.ts';
import type { RunPorts } from './runs/run-ports.ts';

interface Unfinished {
  readonly directory: string;
  readonly file: string;
}

/** For a command whose source was modified, so that it can run again on the new weights. */
export async function discardUnfinished(request: RunRequest, ports: RunPorts): Promise<void> {
  const digest = ports.command?.digest;
  if (digest === undefined) return;
  for (const output of await findUnfinished(request, digest, ports)) await discard(output, ports);
}

/**
 * What `quantd clean` offers. A failed run is likely to be retried, so only `--all` deletes its outputs.
 * @param resting runs that could be resumed
 * @param awaited runs that will continue by themselves
 */
export function openUnfinishedOutputs(
  resting: readonly RunRecord[],
  awaited: readonly RunRecord[],
  ports: RunPorts,
): HeldData {
  const digestOf = ({ request }: RunRecord): string =>
    digestCommand(ports.sha256, request, findNamedOutput(request, ports)?.file);
  const found = new Map<string, Unfinished>();
  const describe = async (output: Unfinished, record: RunRecord): Promise<HeldItem> => {
    const { directory, file } = output;
    const path = `${directory}/${file}.part`;
    found.set(path, output);
    return {
      kind: 'unfinished',
      name: `${path} of run ${record.run}`,
      path,
      bytes: (await ports.freeSpaceOf(directory, [file]))?.allocatedBytes ?? 0,
      idleSeconds: Math.max(0, Date.now() - Date.parse(record.ended ?? record.asked)) / 1000,
      state: record.state === 'stopped' ? 'abandoned' : 'kept',
    };
  };
  return {
    list: async () => {
      const inUse = new Set(awaited.map(digestOf));
      const items = new Map<string, HeldItem>();
      for (const record of resting.filter((each) => !inUse.has(digestOf(each)))) {
        // Its folder may be on a disk that is gone.
        const outputs = await findUnfinished(record.request, digestOf(record), ports).catch(
          () => [],
        );
        for (const output of outputs) {
          const item = await describe(output, record);
          items.set(item.path, item);
        }
      }
      return [...items.values()];
    },
    free: async ({ path }) => {
      const output = found.get(path);
      if (output !== undefined) await discard(output, ports);
    },
  };
}

async function findUnfinished(
  request: RunRequest,
  digest: string,
  ports: RunPorts,
): Promise<Unfinished[]> {
  const unfinished: Unfinished[] = [];
  for (const directory of await listOutputDirectories(request, ports)) {
    for (const { file, command } of (await readRecords(directory, ports)).values()) {
      if (command !== digest) continue;
      const there = await ports.peekOutput(directory, file);
      await there.close();
      if (there.state === 'partial') unfinished.push({ directory, file });
    }
  }
  return unfinished;
}

/** Looks again with the folder's lock, since a run may have finished the file meanwhile. */
async function discard({ directory, file }: Unfinished, ports: RunPorts): Promise<void> {
  const outputs = await ports.openOutputs(directory);
  try {
    const there = await outputs.open(file, 0, { overwrite: false });
    await there.close();
    if (there.state !== 'partial') return;
    const emptied = await outputs.open(file, 0, { overwrite: true });
    await emptied.close();
  } finally {
    await outputs.close();
  }
}
