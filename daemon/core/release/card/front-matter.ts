/**
 * Builds the YAML front matter by which a hub lists a release. It is not signed, and the publisher may edit it.
 *
 *   source's card, --metadata ──▶ headOf ──▶ mergeHeads, with the publisher's edits
 */

import { yamlText } from '../../../../proto/encoding/escape.ts';
import type { ModelUse } from '../../advice/model-use.ts';
import type { SourceCard } from './source-card.ts';

export interface HeadFacts {
  readonly source: SourceCard;
  readonly use: ModelUse;
  readonly hasMatrix: boolean;
  /** The name of the licence's file in the release, where there is one. */
  readonly licenseFile: string | undefined;
}

const tasks: Readonly<Record<ModelUse, string>> = {
  chat: 'text-generation',
  completion: 'text-generation',
  embedding: 'feature-extraction',
  reranker: 'text-ranking',
};

export function headOf({ source, use, hasMatrix, licenseFile }: HeadFacts): string {
  const { license, licenseLink, base } = source;
  const tags = new Set([
    ...['gguf', 'quantized', ...(hasMatrix ? ['imatrix'] : []), 'llama.cpp', 'reproducible'],
    ...(use === 'chat' ? ['conversational'] : []),
    ...(source.tags ?? []),
  ]);
  const pair = (key: string, value: string | undefined): string[] =>
    value === undefined ? [] : [`${key}: ${yamlText(value)}`];
  const list = (key: string, values: readonly string[]): string[] =>
    values.length === 0 ? [] : [`${key}:`, ...values.map((value) => `  - ${yamlText(value)}`)];
  const models = base?.models ?? [];
  return [
    ...(models.length > 1 ? list('base_model', models) : pair('base_model', models[0])),
    ...pair('base_model_relation', base?.relation),
    ...pair('license', license),
    ...pair('license_name', source.licenseName),
    ...pair('license_link', licenseLink ?? (license === 'other' ? licenseFile : undefined)),
    ...list('language', source.languages),
    ...pair('pipeline_tag', source.pipelineTag ?? tasks[use]),
    ...pair('library_name', 'gguf'),
    ...list('tags', [...tags]),
    ...pair('model_creator', source.author),
    ...pair('quantized_by', source.quantizedBy ?? 'quantd'),
    ...source.gating.flatMap(([key, text]) => pair(key, text)),
  ].join('\n');
}

/** `edited` with the keys that changed from `before` to `now`. All others keep their lines verbatim. */
export function mergeHeads(edited: string, before: string, now: string): string {
  const [merged, old, fresh] = [linesByKey(edited), linesByKey(before), linesByKey(now)];
  for (const key of new Set([...old.keys(), ...fresh.keys()])) {
    const lines = fresh.get(key);
    if (lines === undefined) {
      if (merged.get(key) === old.get(key)) merged.delete(key);
    } else if (lines !== old.get(key) || !merged.has(key)) merged.set(key, lines);
  }
  return [...merged.values()].join('\n');
}

function linesByKey(head: string): Map<string, string> {
  const entries = head.split(/\n(?=["']?\w)/).filter((lines) => lines !== '');
  return new Map(entries.map((lines) => [/^["']?([\w.-]*)/.exec(lines)?.[1] ?? '', lines]));
}
