/**
 * Read samples: the conversations of a JSON file, one after the other.
 *
 *   FileReader ──▶ blocks ──▶ SampleReader (core/calibration/samples.ts) ──▶ Sample …
 *
 * One block and one conversation are in memory at a time, however long the file is.
 */

import { FaultError } from '../../../proto/fault.ts';
import { calibrationFaults as faults } from '../../core/calibration/faults.ts';
import { type Sample, SampleReader } from '../../core/calibration/samples.ts';
import { CALIBRATION_BYTES_MAX } from '../../core/calibration/text.ts';
import { type FileReader, readBytes } from './read-file.ts';

// Some hundred conversations, which are read in some milliseconds.
const BLOCK_BYTES = 1024 * 1024;

/**
 * @param file as the user wrote it
 * @throws FaultError QD-8409, QD-8410
 */
export async function* samplesIn(
  file: string,
  reader: FileReader,
  signal?: AbortSignal,
): AsyncGenerator<Sample> {
  const samples = new SampleReader(file);
  for (let at = 0; at < reader.bytes; at += BLOCK_BYTES) {
    signal?.throwIfAborted();
    yield* samples.push(await readBytes(reader, at, BLOCK_BYTES));
  }
  samples.end();
}

export interface FirstSample {
  readonly sample?: Sample;
  /** Why the file has none, where it is a text that can be measured. */
  readonly whyNot?: string;
}

export async function firstSample(
  ...[file, reader, signal]: Parameters<typeof samplesIn>
): Promise<FirstSample> {
  try {
    for await (const sample of samplesIn(file, reader, signal)) return { sample };
  } catch (error) {
    const isText = error instanceof FaultError && error.kind === faults.badMessages;
    if (!isText || reader.bytes > CALIBRATION_BYTES_MAX) throw error;
    return { whyNot: error.detail.why };
  }
  return {};
}
