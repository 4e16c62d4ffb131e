/** Wraps the ports that store results, so that each result is in the undo log before it is on the disk. */

import type {
  DurableFolders,
  FinishedFiles,
  OutputDirectory,
  OutputFile,
} from '../../ports/index.ts';
import type { UndoPorts } from '../../ports/undo-log.ts';
import { within } from '../runs/costs.ts';
import type { AttemptLog } from './attempt-log.ts';

export interface StoringPorts extends UndoPorts {
  readonly measurements: DurableFolders;
  readonly finished: FinishedFiles;
  readonly openOutputs: (directory: string) => Promise<OutputDirectory>;
}

// The head of a journal, which has the id of its output and never changes.
const JOURNAL_START_BYTES = 48;

export function journalStart(journal: Uint8Array): string {
  return journal.subarray(0, JOURNAL_START_BYTES).toHex();
}

export function withUndoLog<Ports extends StoringPorts>(ports: Ports, log: AttemptLog): Ports {
  return {
    ...ports,
    undoLog: log,
    measurements: logMeasurements(ports.measurements, log),
    finished: logCache(ports.finished, log),
    openOutputs: async (path) => logOutputs(await ports.openOutputs(path), log),
  };
}

function logMeasurements(folders: DurableFolders, log: AttemptLog): DurableFolders {
  const open: DurableFolders['open'] = async (id) => {
    const entry = { kind: 'measurement', id } as const;
    const files = await folders.open(id);
    return {
      ...files,
      read: async (name) => {
        await log.noteUse(entry);
        return await files.read(name);
      },
      write: async (...file) => {
        await log.note(entry);
        await files.write(...file);
      },
    };
  };
  return { ...folders, open };
}

function logCache(finished: FinishedFiles, log: AttemptLog): FinishedFiles {
  return {
    find: async (id) => {
      await log.noteUse({ kind: 'cached', id });
      return await finished.find(id);
    },
    keep: async (id, bytes) => {
      await log.note({ kind: 'cached', id });
      await finished.keep(id, bytes);
    },
  };
}

function logOutputs(outputs: OutputDirectory, log: AttemptLog): OutputDirectory {
  const directory = outputs.path;
  return within(outputs, {
    open: async (file, bytes, options) => {
      const opened = await outputs.open(file, bytes, options);
      // A successor only copies the blocks of an earlier file.
      const isCopy = options.successor === true && !log.hasOutput(directory, file);
      if (isCopy || log.isExempt(directory, file)) return opened;
      return logOutput(opened, { directory, file, bytes }, log);
    },
  });
}

/** Blocks count only once they are in the journal, so `write` needs no entry. */
function logOutput(
  output: OutputFile,
  place: { readonly directory: string; readonly file: string; readonly bytes: number },
  log: AttemptLog,
): OutputFile {
  let journal: string | undefined;
  const note = async (): Promise<void> => {
    log.discarded.signal.throwIfAborted();
    if (!log.hasCards) return;
    journal ??= journalStart(await output.readJournal());
    await log.note({ kind: 'output', ...place, journal });
  };
  return within(output, {
    restart: async (head, header) => {
      journal = journalStart(head);
      await note();
      await output.restart(head, header);
    },
    replaceJournal: async (replacement) => {
      journal = journalStart(replacement);
      if (log.hasOutput(place.directory, place.file)) await note();
      await output.replaceJournal(replacement);
    },
    commit: (records) => note().then(() => output.commit(records)),
    seal: () => note().then(() => output.seal()),
  });
}
