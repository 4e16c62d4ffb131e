/**
 * Handles sums that another version of quantd stored for the same measurement.
 *
 *   <inputs><arithmetic>/ of other arithmetic ──▶ deleted, and recomputed with a notice
 *   <inputs>/             of 0.1.0, which recorded none ──▶ reused if that version computed the same
 *
 * So one folder never has sums of two kinds, whichever version runs next.
 */

import type { RunEvent } from '../../../proto/events/events.ts';
import { hex, type Sha256 } from '../../core/ids/unit-id.ts';
import type { DurableFolders } from '../../ports/index.ts';

interface MeasurementNames {
  /** A digest of checkpoint, texts and options. */
  readonly inputs: string;
  readonly arithmetic: string;
  /** Whether 0.1.0 computed the same sums. */
  readonly isAsReleased: boolean;
}

/** The folder of the sums. */
export function sumsId({ inputs, arithmetic }: MeasurementNames): string {
  return `${inputs}${arithmetic}`;
}

/** The folder of the records of what was downloaded for these sums. */
export function recordsId(sha256: Sha256, id: string): string {
  return hex(sha256(new TextEncoder().encode(`pieces of ${id}`)));
}

/** Whether sums are stored with which this version can continue. */
export async function isBegun(names: MeasurementNames, folders: DurableFolders): Promise<boolean> {
  const own = [sumsId(names), ...(names.isAsReleased ? [names.inputs] : [])];
  const found = (await folders.list()).find((id) => own.includes(id));
  return found !== undefined && (await (await folders.open(found)).list()).length > 0;
}

export async function settleEarlierSums(
  names: MeasurementNames,
  { measurements, sha256 }: { readonly measurements: DurableFolders; readonly sha256: Sha256 },
  report: (event: RunEvent) => void,
): Promise<void> {
  const id = sumsId(names);
  const all = await measurements.list();
  for (const other of all.filter((each) => each.startsWith(names.inputs) && each !== id)) {
    const records = recordsId(sha256, other);
    const isOurs = other === names.inputs && names.isAsReleased;
    if (isOurs && !all.includes(id)) {
      // Records move first: sums without records count as made from a complete local source.
      if (all.includes(records)) await measurements.rename(records, recordsId(sha256, id));
      await measurements.rename(other, id);
      continue;
    }
    const sums = await measurements.open(other);
    const hasSums = (await sums.list()).length > 0;
    await sums.drop();
    if (all.includes(records)) await (await measurements.open(records)).drop();
    if (hasSums && !isOurs) report({ type: 'notice', text: OTHERS });
  }
}

const OTHERS =
  'restarting the measurement: it was started by a version of quantd that computes different numbers';
