/** Builds the command that makes another file from the source of a run. */

import type { QuantizeRequest } from '../../../proto/requests/requests.ts';

/** @param options say what to make */
export function quantizeArguments(
  { source, base, out }: Pick<QuantizeRequest, 'source' | 'base' | 'out'>,
  options: readonly string[],
): string[] {
  const baseOption = base === undefined ? [] : ['--base', base];
  return ['quantize', source, ...baseOption, ...options, '--out', out];
}
