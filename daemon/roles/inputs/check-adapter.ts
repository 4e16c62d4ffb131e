/** Makes sure that no training is lost: whatever an adapter changes must be in an output. */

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

/** Notices about rows of the embedding that were added or trained for tokens that the tokenizer lacks. */
export async function noteMissingTokens(
  { changes, adapter }: MergedParts,
  { vocabulary }: Model,
): Promise<string[]> {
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
  return [
    `the adapter has rows for tokens that the tokenizer lacks, such as ${missing}: save the tokenizer from training into the adapter's folder (tokenizer.save_pretrained)`,
  ];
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
