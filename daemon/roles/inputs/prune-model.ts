/** Applies `--prune-layers` so that each remaining layer computes what it did, or refuses. */

import { defects } from '../../../proto/defects.ts';
import { defect, type Notice } from '../../../proto/events/notices.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { families } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { lowerLastCounts, renumberKeys } from '../../core/models/from-gguf/layer-keys.ts';
import { pruneLayers } from '../../core/models/from-gguf/prune.ts';
import { PruneChecks } from '../../core/models/from-gguf/prune-checks.ts';

/** @throws FaultError QD-3305 */
export function pruneModel(
  whole: Model,
  layers: readonly number[],
  compat: QuantizeRequest['compat'],
): { readonly model: Model; readonly notices: readonly Notice[] } {
  if (layers.length === 0) return { model: whole, notices: [] };
  const model = pruneLayers(whole, layers);
  const checks = new PruneChecks(whole);
  const keys = renumberKeys(whole, layers);
  const lastCounts = lowerLastCounts(whole, layers);
  const obstacle = checks.findObstacle(layers);
  const change = checks.findChange(layers);
  const problem = obstacle ?? change;
  if (compat !== undefined) {
    const hasStaleKeys = keys.length > 0 || lastCounts.length > 0 || obstacle !== undefined;
    return { model, notices: noteCompat(hasStaleKeys, change) };
  }
  if (problem !== undefined) throw checks.explainRefusal(layers, problem);
  return {
    model: { ...model, overrides: [...lastCounts, ...keys, ...(model.overrides ?? [])] },
    notices: [...checks.noteOlderBuilds(layers), ...noteUnknownArchitecture(whole)],
  };
}

function noteCompat(hasStaleKeys: boolean, change: string | undefined): Notice[] {
  const why = change ?? (hasStaleKeys ? 'some keys still count them' : undefined);
  return why === undefined ? [] : [defect(defects.prunedKeys, { why })];
}

function noteUnknownArchitecture({ shape }: Model): string[] {
  if (families.some(({ architecture }) => architecture === shape.architecture)) return [];
  return [
    "pruning is untested with this architecture, and llama.cpp may derive a layer's settings from its number: check the file with llama-perplexity",
  ];
}
