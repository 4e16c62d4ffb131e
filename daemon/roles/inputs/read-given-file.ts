/** Reads a small file named by the user. */

import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { type FileReader, readBytes } from './read-file.ts';

export type OpenFile = (path: string) => Promise<FileReader & { close(): Promise<void> }>;

interface NamedFile {
  /** An absolute path. */
  readonly path: string;
  /** The path as the user typed it, for faults. */
  readonly given: string;
  readonly faults: { readonly fileMissing: FaultKind };
}

interface GivenFile extends NamedFile {
  readonly bytesMax: number;
  readonly faults: { readonly fileMissing: FaultKind; readonly fileTooLarge: FaultKind };
}

/** @throws FaultError fileMissing */
export async function openGiven(
  { path, given: file, faults }: NamedFile,
  openFile: OpenFile,
): ReturnType<OpenFile> {
  return await openFile(path).catch((cause: unknown) => {
    if (!(cause instanceof FaultError)) throw cause;
    const { why = 'it is missing or not a regular file' } = cause.detail;
    throw new FaultError(faults.fileMissing, { file, why }, { cause });
  });
}

/** @throws FaultError fileMissing, fileTooLarge */
export async function readGivenFile(given: GivenFile, openFile: OpenFile): Promise<Uint8Array> {
  const { given: file, bytesMax, faults } = given;
  const reader = await openGiven(given, openFile);
  try {
    if (reader.bytes > bytesMax) {
      const why = `${reader.bytes} bytes, the limit is ${bytesMax}`;
      throw new FaultError(faults.fileTooLarge, { file, why });
    }
    return await readBytes(reader, 0, reader.bytes);
  } finally {
    await reader.close();
  }
}
