/** Makes sure that no training is lost: whatever an adapter changes must be in an output. */

import { FaultError } from '../../../proto/fault.ts';
import type { ModelRequest } from '../../../proto/requests/requests.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { loraFaults } from '../../core/lora/faults.ts';
import type { Model } from '../../core/models/family.ts';
import { otherEncoders, tiedHead } from '../../core/models/tensor-table.ts';
import type { AdapterChange, MergedParts } from '../../ports/index.ts';

const KEPT_MIN = 0.9;

const isInEncoder = ({ name }: AdapterChange): boolean => otherEncoders.pattern.test(name);

/**
 * @returns notices for the user
 * @throws FaultError QD-2236
 */
export async function checkTextApplied(
  { changes, estimateKept }: MergedParts,
  model: Model,
  signal: AbortSignal,
): Promise<string[]> {
  // Such a head has the same values as the embedding.
  const isTied = model.leftOut.some(({ reason }) => reason === tiedHead.reason);
  const own = changes.filter(
    (change) => !isInEncoder(change) && !(isTied && tiedHead.pattern.test(change.name)),
  );
  await refuseUnused(own, model, signal);
  const kept = await estimateKept(signal);
  if (kept < KEPT_MIN) {
    const lost = `about ${Math.round(100 * (1 - kept))} % of them`;
    return [
      `the adapter's changes are so small that rounding to the precision of its base model loses ${lost}: train it longer or with a higher learning rate`,
    ];
  }
  for (const { findTrained } of changes) if (await findTrained(signal)) return [];
  return ['the adapter changes nothing: it was saved before training, or without its weights'];
}

/** @param encoders undefined if no mmproj file is made. @throws FaultError QD-2236 */
export async function checkEncodersApplied(
  { changes }: MergedParts,
  encoders: Model | undefined,
  kind: ModelRequest['kind'],
  signal: AbortSignal,
): Promise<void> {
  const why = 'it belongs to a vision or audio encoder';
  const verb = kind === 'convert' ? 'use quantd quantize with' : 'add';
  const hint = `${verb} --mmproj F16 for a file with the encoders, or --mmproj none to go without`;
  const detail = encoders === undefined ? { why, hint } : {};
  await refuseUnused(changes.filter(isInEncoder), encoders, signal, detail);
}

async function refuseUnused(
  changes: readonly AdapterChange[],
  model: Model | undefined,
  signal: AbortSignal,
  detail: { why?: string; hint?: string } = {},
): Promise<void> {
  const parts = (model?.tensors ?? []).flatMap(({ source }): readonly SourceRange[] =>
    source.kind === 'generated' ? [] : source.parts,
  );
  const starts = new Set(parts.map(({ file, offset }) => `${offset} ${file}`));
  for (const { range, findTrained } of changes) {
    const { file, offset, bytes } = range;
    const isInside = (part: SourceRange): boolean =>
      part.file === file && part.offset >= offset && part.offset < offset + bytes;
    if (starts.has(`${offset} ${file}`) || parts.some(isInside)) continue;
    const trained = await findTrained(signal);
    if (trained === undefined) continue;
    const place = { file: trained.file, tensor: trained.name };
    throw new FaultError(loraFaults.notApplied, { ...place, ...detail });
  }
}
