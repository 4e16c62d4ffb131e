/**
 * Records what each file of an output directory was made from.
 *
 *   DIR/.quantd/outputs.json      by file: the command and version that began it, its inputs, and the user's settings
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  OUTPUT_RECORDS_FILE,
  OUTPUT_RECORDS_VERSION,
  type OutputRecord,
  outputRecords,
  type TensorInputs,
} from '../../../proto/formats/output-records.ts';
import { canonicalJson } from '../../core/ids/canonical.ts';
import { type GivenSettings, listSettings } from '../../core/plan/header-changes.ts';
import type { OutputFileName } from '../../core/run/outputs.ts';
import type { RunPorts } from './run-ports.ts';

type RecordPorts = Pick<RunPorts, 'openFolder' | 'openFile' | 'command'>;

interface RecordedRequest extends GivenSettings {
  readonly overwrite: boolean;
}

export async function readRecords(
  outDir: string,
  { openFolder }: RecordPorts,
): Promise<Map<string, OutputRecord>> {
  try {
    const bytes = await openFolder(outDir).read(OUTPUT_RECORDS_FILE);
    if (bytes === undefined) return new Map();
    const { files } = outputRecords.parse(JSON.parse(new TextDecoder().decode(bytes)));
    return new Map(files.map((record) => [record.file, record]));
  } catch {
    // The journals still decide whether a file is this run's, and opening them reports a faulty disk.
    return new Map();
  }
}

/** Those of the files that exist, finished or not. */
export async function findExisting(
  outDir: string,
  files: readonly OutputFileName[],
  ports: RecordPorts,
): Promise<Set<string>> {
  const existing = new Set<string>();
  for (const { file } of files) {
    const path = `${outDir}/${file}`;
    const bytes = (await fileSize(path, ports)) ?? (await fileSize(`${path}.part`, ports));
    if (bytes !== undefined) existing.add(file);
  }
  return existing;
}

async function fileSize(path: string, { openFile }: RecordPorts): Promise<number | undefined> {
  try {
    const reader = await openFile(path);
    await reader.close();
    return reader.bytes;
  } catch (error) {
    if (error instanceof FaultError) return undefined;
    throw error;
  }
}

/** Records the files that the run will begin or replace. The caller holds the directory's lock. */
export async function recordOutputs(
  outDir: string,
  files: readonly OutputFileName[],
  request: RecordedRequest,
  ports: RecordPorts,
): Promise<void> {
  const kept = request.overwrite ? new Set() : await findExisting(outDir, files, ports);
  const begun = files.filter(({ file }) => !kept.has(file));
  const updates = begun.map(({ file, mixBytes }) => ({ file, mixBytes, inputs: undefined }));
  await updateRecords(outDir, updates, request, ports);
}

interface RecordUpdate extends OutputFileName {
  readonly inputs: TensorInputs | undefined;
}

/** Records that these files are now the command's. The caller holds the directory's lock. */
export async function updateRecords(
  outDir: string,
  updates: readonly RecordUpdate[],
  request: GivenSettings,
  ports: RecordPorts,
): Promise<void> {
  const records = await readRecords(outDir, ports);
  const encode = (): string =>
    canonicalJson({ v: OUTPUT_RECORDS_VERSION, files: [...records.values()] });
  const before = encode();
  const { digest: command, version = '' } = ports.command ?? {};
  const settings = listSettings(request);
  for (const update of updates)
    records.set(update.file, {
      ...records.get(update.file),
      ...update,
      version,
      command,
      settings,
    });
  const text = encode();
  if (text !== before)
    await ports.openFolder(outDir).write(OUTPUT_RECORDS_FILE, new TextEncoder().encode(text));
}

/** Locks the folder of a file, and records that file. */
export async function recordSingleOutput(
  path: string,
  inputs: TensorInputs | undefined,
  ports: RecordPorts & Pick<RunPorts, 'openOutputs' | 'splitPath'>,
): Promise<void> {
  const { directory, file } = ports.splitPath(path);
  const outputs = await ports.openOutputs(directory);
  await updateRecords(directory, [{ file, inputs }], {}, ports).finally(() => outputs.close());
}
