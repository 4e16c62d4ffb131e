/** Suggests `quantd tune` for the sizes at which it has a measured gain (docs/tune.md). */

import type { TuneAdvice } from '../../../proto/events/score.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { Model } from '../models/family.ts';
import { parseTypeName } from '../recipe/ftypes.ts';
import { TUNED_ARCHITECTURES } from '../tune/tuned-model.ts';
import { type MadeFile, usable } from './best-file.ts';
import { nominalBits } from './type-advice.ts';

// Bits per weight of an ftype's default block type. Tuning improved IQ2_M and Q2_K, but not Q3_K_M.
const BITS_MAX = 3;

function isSmall({ ftype }: MadeFile): boolean {
  return nominalBits(parseTypeName(ftype).ftype) <= BITS_MAX;
}

/** Names the smallest file, which has the most error to remove. */
export function adviseTuning(
  files: readonly (MadeFile & { readonly path: string })[],
  { shape }: Pick<Model, 'shape'>,
  request: Pick<QuantizeRequest, 'source' | 'base' | 'hub' | 'calibration'>,
): TuneAdvice | undefined {
  if (!TUNED_ARCHITECTURES.includes(shape.architecture)) return undefined;
  const [smallest] = usable(files)
    .filter(isSmall)
    .toSorted((a, b) => a.bytes - b.bytes);
  if (smallest === undefined) return undefined;
  const out = smallest.path.replace(/(-\d{5}-of-\d{5})?(\.gguf)?$/, '-tuned.gguf');
  const { source, base, hub, calibration } = request;
  const texts = calibration?.files.map(({ path }) => path) ?? [];
  return {
    source,
    base,
    hubUrl: hub?.url,
    file: smallest.path,
    calibration: texts.length > 0 ? texts : undefined,
    out,
  };
}
