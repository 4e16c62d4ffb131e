/**
 * Plans today's header for an output whose tensors stay as they are.
 *
 *   the file's header + the model as it is now ──▶ planNewMetadata ──▶ the keys that a run would write
 */

import { assert } from '../../../util/assert.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { type GgufFile, parseGguf } from '../../gguf/reader.ts';
import { SCALED_KEY } from '../../importance/channel-scales.ts';
import { type Importance, NO_IMPORTANCE } from '../../importance/importance.ts';
import type { Model } from '../../models/family.ts';
import { type OutputOptions, type OutputPlan, planOutputs } from '../../plan/outputs.ts';
import { parseFtype } from '../../recipe/ftypes.ts';
import { defaultOptions } from '../../recipe/type-rules.ts';

interface HeaderInputs {
  readonly model: Model;
  readonly options: Omit<OutputOptions, 'importance'>;
  /** `kept`: the release has the imatrix that the file names. */
  readonly importance: Importance | 'kept' | undefined;
}

/** These keys say how the tensors were made, so they stay with them. */
const OF_TENSORS = /^(general\.file_type$|split\.|quantd\.)/;
const OF_IMATRIX = /^quantize\.imatrix\./;

/** @param ftype the name of the file's type */
export function planNewMetadata(
  old: GgufFile,
  ftype: string,
  { model, options, importance }: HeaderInputs,
): readonly KeyValue[] {
  const stored = new Map(old.metadata.map((entry) => [entry.key, entry]));
  // Only the first part of a split output has the model's keys.
  if (!stored.has('general.architecture')) return old.metadata;
  // Its types do not matter, since the file keeps its own table of tensors.
  const standIn = {
    name: 'Q8_0',
    ftype: parseFtype(ftype === 'COPY' ? ftype : 'Q8_0'),
    options: defaultOptions,
    refine: stored.has('quantd.refine.method'),
    scale: stored.has(SCALED_KEY),
  };
  const [planned] = planOutputs(model, '', [standIn], {
    ...options,
    importance: importance === 'kept' ? { ...NO_IMPORTANCE, dataset: '', chunks: 1 } : importance,
    allowRequantize: true,
    keepSplit: false,
    parts: undefined,
    dryRun: true,
  });
  assert(planned !== undefined, 'a type has its output');
  const isKept = (key: string): boolean =>
    OF_TENSORS.test(key) || (importance === 'kept' && OF_IMATRIX.test(key));
  const metadata = parseLayout(planned.file, planned.layout).metadata.flatMap((entry) =>
    isKept(entry.key) ? (stored.get(entry.key) ?? []) : entry,
  );
  const others = old.metadata.filter((entry) => isKept(entry.key) && !metadata.includes(entry));
  return [...metadata, ...others];
}

export function parseLayout(file: string, layout: OutputPlan['layout']): GgufFile {
  const parsed = parseGguf(file, layout.fileBytes, layout.header);
  assert(parsed.kind === 'gguf', 'a layout has its whole header');
  return parsed.gguf;
}
