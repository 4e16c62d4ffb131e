/**
 * Validates a request's output options before any source is read.
 *
 *   QuantizeRequest ──▶ optionsOf ──▶ options  (read next: core/plan/outputs.ts)
 */

import { defects } from '../../../proto/defects.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { PartLimit } from '../../core/gguf/cut-parts.ts';
import { importanceFaults } from '../../core/importance/faults.ts';
import { parseCompat } from '../../core/importance/importance-keys.ts';
import { parseKeyOverride } from '../../core/plan/key-overrides.ts';
import type { OutputOptions } from '../../core/plan/outputs.ts';

/** The options of all outputs, without importance, which is read later. */
type ReleaseOptions = Omit<OutputOptions, 'importance'>;

/** @throws FaultError if an option is wrong with any source */
export function optionsOf(request: QuantizeRequest): ReleaseOptions {
  const { imatrix, calibration } = request;
  const filters = [...request.includeWeights, ...request.excludeWeights];
  if (imatrix === undefined && calibration === undefined && filters.length > 0) {
    throw new FaultError(importanceFaults.filterAlone);
  }
  const limit = partLimit(request);
  const stem = request.file?.replace(/\.gguf$/, '');
  return {
    stem,
    allowRequantize: request.allowRequantize,
    hasImprovedOutputs: request.sizes !== undefined,
    partFolders: request.partFolders === true,
    keepSplit: request.keepSplit,
    allowsOverflow: request.allow?.includes(defects.overflow.code) === true,
    ...(limit === undefined ? {} : { parts: { limit, above: request.splitAboveBytes ?? 0 } }),
    overrides: [...publisherKeys(request), ...request.overrideKv.map(parseKeyOverride)],
    compat: parseCompat(request.compat),
    dryRun: request.dryRun && request.isStrict !== true,
  };
}

function publisherKeys({ by }: QuantizeRequest): OutputOptions['overrides'] {
  if (by === undefined) return [];
  return [{ key: 'general.quantized_by', value: { type: 'string', value: by } }];
}

function partLimit({ splitMaxTensors, splitMaxBytes }: QuantizeRequest): PartLimit | undefined {
  if (splitMaxBytes !== undefined) return { of: 'bytes', most: splitMaxBytes };
  return splitMaxTensors === undefined ? undefined : { of: 'tensors', most: splitMaxTensors };
}
