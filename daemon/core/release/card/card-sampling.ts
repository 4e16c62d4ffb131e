/** Lists the sampling values of the header, for the users of programs that do not read them. */

import { codeText } from '../../../../proto/encoding/escape.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { parseKeyOverride } from '../../plan/key-overrides.ts';

const PREFIX = 'general.sampling.';

/** @param overrideKv as `--override-kv` has them; `general` may have their values already */
export function samplingSection(
  general: readonly KeyValue[],
  overrideKv: readonly string[],
): string {
  const overrides = overrideKv.filter((text) => text.startsWith(PREFIX)).map(parseKeyOverride);
  const values = new Map([...general, ...overrides].map(({ key, value }) => [key, value.value]));
  const settings = [...values].flatMap(([key, value]) => {
    if (!key.startsWith(PREFIX) || typeof value === 'object') return [];
    const name = key.slice(PREFIX.length).replace(/^temp$/, 'temperature');
    // A GGUF has fractions in binary32.
    const isFraction = typeof value === 'number' && !Number.isInteger(value);
    return `${name} = ${isFraction ? Number(value.toPrecision(6)) : value}`;
  });
  if (settings.length === 0) return '';
  // The order of a header's keys depends on which of them were overridden.
  const listed = settings.toSorted().map(codeText).join(', ');
  return [
    '## Sampling',
    `The files recommend ${listed}. llama.cpp reads these values from the file. In other programs, check the settings.`,
  ].join('\n\n');
}
