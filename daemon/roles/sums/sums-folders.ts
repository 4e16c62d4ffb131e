/**
 * Names the folders of a measurement.
 *
 *   <inputs><arithmetic>/      sums of other arithmetic are deleted, and recomputed with a notice
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import type { DurableFolders } from '../../ports/index.ts';

interface MeasurementNames {
  /** A digest of checkpoint, texts and options. */
  readonly inputs: string;
  readonly arithmetic: string;
}

/** The folder of the sums. */
export function sumsId({ inputs, arithmetic }: MeasurementNames): string {
  return `${inputs}${arithmetic}`;
}

/** The folder of the records of what was downloaded for these sums. */
export function recordsId(sha256: Sha256, id: string): string {
  return sha256(new TextEncoder().encode(`pieces of ${id}`)).toHex();
}

export async function dropOtherSums(
  names: MeasurementNames,
  { measurements, sha256 }: { readonly measurements: DurableFolders; readonly sha256: Sha256 },
  report: (event: RunEvent) => void,
): Promise<void> {
  const id = sumsId(names);
  const all = await measurements.list();
  for (const other of all.filter((each) => each.startsWith(names.inputs) && each !== id)) {
    const records = recordsId(sha256, other);
    const sums = await measurements.open(other);
    const hasSums = (await sums.list()).length > 0;
    await sums.drop();
    if (all.includes(records)) await (await measurements.open(records)).drop();
    if (hasSums) report({ type: 'notice', text: OTHERS });
  }
}

const OTHERS =
  'restarting the measurement: it was started by a version of quantd that computes different numbers';
