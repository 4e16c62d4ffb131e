/** Makes sure that no training is lost: whatever an adapter changes must be in an output. */

import { defects } from '../../../proto/defects.ts';
import { defect, type Notice } from '../../../proto/events/notices.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { ModelRequest } from '../../../proto/requests/requests.ts';
import type { SourceRange } from '../../core/checkpoint/checkpoint.ts';
import { loraFaults } from '../../core/lora/faults.ts';
import { isTokenizer } from '../../core/lora/merged-files.ts';
import type { Model } from '../../core/models/family.ts';
import { plainName } from '../../core/models/tensor-sources.ts';
import { otherEncoders, tiedHead } from '../../core/models/tensor-table.ts';
import { tokenTypes } from '../../core/models/vocabulary/token-table.ts';
import type { AdapterChange, MergedParts } from '../../ports/index.ts';

const KEPT_MIN = 0.9;
// Trainers pad an embedding to a multiple of at least this.
const PADDING_MULTIPLE = 8;

const isInEncoder = ({ name }: AdapterChange): boolean => otherEncoders.pattern.test(name);

/**
 * @returns notices for the user
 * @throws FaultError QD-2236
 */
export async function checkTextApplied(
  { changes }: MergedParts,
  model: Model,
  signal: AbortSignal,
): Promise<Notice[]> {
  // Such a head has the same values as the embedding.
  const isTied = model.leftOut.some(({ reason }) => reason === tiedHead.reason);
  const own = changes.filter(
    (change) => !isInEncoder(change) && !(isTied && tiedHead.pattern.test(change.name)),
  );
  await refuseUnused(own, model, signal);
  for (const { findTrained } of changes) if (await findTrained(signal)) return [];
  return [defect(defects.emptyAdapter)];
}

/**
 * A base weight is a 16-bit number, so rounding to that type takes a small update back. Blocks have a grid of their own,
 * on which an update survives on average.
 * @param types the output types
 */
export async function checkRounding(
  { estimateKept }: MergedParts,
  types: readonly string[],
  signal: AbortSignal,
): Promise<Notice[]> {
  for (const type of ['F16', 'BF16'] as const) {
    const kept = types.includes(type) ? await estimateKept(type, signal) : 1;
    if (kept >= KEPT_MIN) continue;
    const why = `${type} would lose about ${Math.round(100 * (1 - kept))} % of them`;
    const isF16Enough = type === 'BF16' && (await estimateKept('F16', signal)) >= KEPT_MIN;
    const hint = `use ${isF16Enough ? 'F16 or ' : ''}F32 in place of ${type}`;
    return [defect(defects.roundedAdapter, { why, hint })];
  }
  return [];
}

/** Notices about rows of the embedding that were added or trained for tokens that the tokenizer lacks. */
export async function noteMissingTokens(
  { changes, adapter }: MergedParts,
  { vocabulary }: Model,
): Promise<Notice[]> {
  const embedding = changes.find(({ name }) =>
    plainName(name).endsWith('embed_tokens.weight'),
  )?.tensor;
  const types = vocabulary.find(({ key }) => key === 'tokenizer.ggml.token_type')?.value;
  if (embedding === undefined || types?.type !== 'array') return [];
  const [rows = 0] = embedding.shape;
  const hasTokenizer = (await adapter.list()).some(({ file }) => isTokenizer(file));
  const isPadded = hasTokenizer && rows % PADDING_MULTIPLE === 0;
  const last = rows === embedding.base.shape[0] || isPadded ? [] : [rows - 1];
  const typeById = [...types.value];
  const missing = [...embedding.replacements.map(({ firstRow }) => firstRow), ...last].find(
    (id) => typeById[id] === tokenTypes.unused,
  );
  if (missing === undefined) return [];
  return [defect(defects.adapterTokens, { why: `it has a row for the token ${missing}` })];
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
