/**
 * Records what each file of an output directory was begun with.
 *
 *   DIR/.quantd/outputs.json      by file: the command and the version that began it, and the size that a mix aims at
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  OUTPUT_RECORDS_FILE,
  OUTPUT_RECORDS_VERSION,
  type OutputRecord,
  outputRecords,
} from '../../../proto/formats/output-records.ts';
import type { OutputFileName } from '../../core/run/outputs.ts';
import type { RunPorts } from './run-ports.ts';

type RecordPorts = Pick<RunPorts, 'openFolder' | 'openFile' | 'command'>;

interface RecordedRequest {
  readonly overwrite: boolean;
}

/** A file that some run has begun or finished. */
export interface ExistingFile {
  readonly bytes: number;
  readonly record: OutputRecord | undefined;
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
): Promise<Map<string, ExistingFile>> {
  const records = await readRecords(outDir, ports);
  const existing = new Map<string, ExistingFile>();
  for (const { file } of files) {
    const path = `${outDir}/${file}`;
    const bytes = (await fileSize(path, ports)) ?? (await fileSize(`${path}.part`, ports));
    if (bytes !== undefined) existing.set(file, { bytes, record: records.get(file) });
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
  const kept = request.overwrite ? new Map() : await findExisting(outDir, files, ports);
  const begun = files.filter(({ file }) => !kept.has(file));
  if (begun.length === 0) return;
  const records = await readRecords(outDir, ports);
  const { digest: command, version = '' } = ports.command ?? {};
  for (const { file, mixBytes } of begun) records.set(file, { file, version, command, mixBytes });
  const text = JSON.stringify({ v: OUTPUT_RECORDS_VERSION, files: [...records.values()] });
  await ports.openFolder(outDir).write(OUTPUT_RECORDS_FILE, new TextEncoder().encode(text));
}

/** Locks the folder of a file that the user has named, and records that file. */
export async function recordSingleOutput(
  request: RecordedRequest & { readonly out: string },
  ports: RecordPorts & Pick<RunPorts, 'openOutputs' | 'splitPath'>,
): Promise<void> {
  const { directory, file } = ports.splitPath(request.out);
  const outputs = await ports.openOutputs(directory);
  await recordOutputs(directory, [{ file }], request, ports).finally(() => outputs.close());
}

/** Whether a recorded mix was searched for at another size than the wanted one. */
export function hasOtherSize(
  record: OutputRecord,
  { mixBytes }: Pick<OutputFileName, 'mixBytes'>,
): boolean {
  return record.mixBytes !== undefined && mixBytes !== undefined && record.mixBytes !== mixBytes;
}
