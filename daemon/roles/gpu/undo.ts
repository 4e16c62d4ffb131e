/** Deletes what an undo log lists. Every step may be repeated, so a crash in between needs no care. */

import { FaultError } from '../../../proto/fault.ts';
import type { UndoEntry, UndoEntryOf } from '../../../proto/formats/undo-log.ts';
import type { DurableFolders, OutputDirectory } from '../../ports/index.ts';
import { PlacementRecord } from '../outputs/placement-record.ts';
import type { RunPorts } from '../runs/run-ports.ts';
import { outputFaults } from '../shared/faults.ts';
import type { CommandLog } from './command-log.ts';
import { journalStart, type StoringPorts } from './logged-ports.ts';

export interface DiscardPorts
  extends Omit<StoringPorts, 'undoLog'>,
    Pick<RunPorts, 'peekOutput' | 'openFolder' | 'placements' | 'network' | 'sha256'> {
  readonly assignments: Pick<DurableFolders, 'open'>;
}

// What other commands could reuse goes first, since the user's folders may be locked or gone.
const ORDER: readonly UndoEntry['kind'][] = [
  'cached',
  'measurement',
  'assignment',
  'remote',
  'output',
  'file',
];

/** @param keepsFinished whether files that have their final names stay, with their entries */
export async function undo(
  log: CommandLog,
  keepsFinished: boolean,
  ports: DiscardPorts,
): Promise<void> {
  const entries = ORDER.flatMap((kind) => log.entries.filter((entry) => entry.kind === kind));
  try {
    for (const entry of entries) {
      if (keepsFinished && (await isFinished(entry, ports))) continue;
      await discard(entry, log, ports);
      log.remove([entry]);
    }
  } finally {
    await log.save();
  }
}

async function isFinished(entry: UndoEntry, ports: DiscardPorts): Promise<boolean> {
  if (entry.kind === 'file') return entry.sha256 !== undefined;
  return entry.kind === 'output' && (await stateOf(entry, ports)) === 'sealed';
}

async function discard(entry: UndoEntry, log: CommandLog, ports: DiscardPorts): Promise<void> {
  switch (entry.kind) {
    case 'measurement':
      return await (await ports.measurements.open(entry.id)).drop();
    case 'assignment':
      return await (await ports.assignments.open(entry.id)).drop();
    case 'cached':
      // An empty file has no checksum, and so counts as missing.
      if (await ports.finished.find(entry.id))
        await ports.finished.keep(entry.id, new Uint8Array(0));
      return;
    case 'remote':
      return await discardRemote(entry, ports);
    case 'output':
      return await discardOutput(entry, log, ports);
    case 'file':
      return await discardFile(entry, ports);
  }
}

/** A machine that misses the call deletes its copy before it gets the same output again. */
async function discardRemote(
  { peer, release, file, id }: UndoEntryOf<'remote'>,
  { placements, network }: DiscardPorts,
): Promise<void> {
  const record = new PlacementRecord(await placements.open(release));
  await record.markSuspect({ id: Uint8Array.fromHex(id) });
  await record.remove({ id: Uint8Array.fromHex(id) });
  void network()
    ?.call(peer, { kind: 'close', output: { release, file }, erase: true })
    .catch(() => undefined);
}

async function discardOutput(
  entry: UndoEntryOf<'output'>,
  log: CommandLog,
  ports: DiscardPorts,
): Promise<void> {
  const { directory, file } = entry;
  // Locking would create a folder that its user has deleted.
  if (['new', 'foreign'].includes(await stateOf(entry, ports))) return;
  const outputs = await ports.openOutputs(directory);
  try {
    const state = await findOwn(entry, outputs);
    if (state === undefined) return;
    if (state === 'sealed') await outputs.unseal(file);
    else if (log.state.overwrite === 'allowed' && (await isNameTaken(entry, ports))) {
      log.update({ overwrite: 'due' });
      await log.save();
    }
    await (await outputs.open(file, 0, { overwrite: true })).close();
  } finally {
    await outputs.close();
  }
}

/** Undefined if the name now belongs to another file. */
async function findOwn(
  { file, bytes, journal }: UndoEntryOf<'output'>,
  outputs: OutputDirectory,
): Promise<'partial' | 'sealed' | undefined> {
  const there = await outputs.open(file, 0, { overwrite: false });
  try {
    const { state, foreignPart } = there;
    if (state === 'new' || state === 'foreign') return undefined;
    // A part gets shorter while its successor takes its blocks.
    if (state === 'sealed' && there.bytes !== bytes) return undefined;
    if (journalStart(await there.readJournal()) !== journal) return undefined;
    if (foreignPart === undefined) return state;
    throw new FaultError(outputFaults.foreignFile, { file: foreignPart, hint: 'move it away' });
  } finally {
    await there.close();
  }
}

async function stateOf({ directory, file }: UndoEntryOf<'output'>, { peekOutput }: DiscardPorts) {
  const there = await peekOutput(directory, file);
  await there.close();
  return there.state;
}

/** The parts of a split file may be in a folder of their own. */
async function isNameTaken(
  { directory, file }: UndoEntryOf<'output'>,
  { openFolder }: DiscardPorts,
): Promise<boolean> {
  const folders = [directory, ...file.split('/')];
  const name = folders.pop() ?? file;
  return (await openFolder(folders.join('/')).list())?.includes(name) === true;
}

/** A file that its user has edited stays. */
async function discardFile(
  { directory, file, sha256 }: UndoEntryOf<'file'>,
  ports: DiscardPorts,
): Promise<void> {
  const folder = ports.openFolder(directory);
  const there = await folder.read(file);
  if (there === undefined) return;
  if (sha256 === undefined || sha256 === ports.sha256(there).toHex()) await folder.remove(file);
}
