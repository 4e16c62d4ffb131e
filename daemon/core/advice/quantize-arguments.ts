/** Builds the command that makes another file from the source of a run. */

import type { QuantizeRequest } from '../../../proto/requests/requests.ts';

/** @param options say what to make */
export function quantizeArguments(
  { source, base, hub, out }: Pick<QuantizeRequest, 'source' | 'base' | 'hub' | 'out'>,
  options: readonly string[],
): string[] {
  const baseOption = base === undefined ? [] : ['--base', base];
  const hubOption = hub?.url === undefined ? [] : ['--hub-url', hub.url];
  return ['quantize', source, ...baseOption, ...hubOption, ...options, '--out', out];
}
