/** Lays out the tuned file: the input's parts and tensors, and keys that say how to repeat the command. */

import { type CopiedFile, carriedMetadata, planCopy } from '../gguf/copy-plan.ts';
import { partName } from '../gguf/cut-parts.ts';
import { mergeMetadata } from '../gguf/layout.ts';
import type { KeyValue } from '../gguf/metadata.ts';
import type { GgufPart } from '../gguf/reader.ts';
import { runId, type Sha256 } from '../ids/unit-id.ts';
import type { Forward } from '../models/forward.ts';
import type { TuningText } from './tuning-text.ts';

/** Raise it when the same inputs give other factors. */
export const TUNE_METHOD = 1;

export interface TuneSettings {
  /** SHA-256 of each file. */
  readonly source: readonly string[];
  readonly input: readonly string[];
  readonly texts: readonly string[];
  readonly steps: number;
  readonly ctx: number;
}

/** The header does not depend on the result, so a file in the way is found before any work. */
export function planTunedFiles(
  parts: readonly GgufPart[],
  name: string,
  { source, input, texts, steps, ctx }: TuneSettings,
): CopiedFile[] {
  const count = (key: string, value: number): KeyValue => ({
    key: `quantd.tune.${key}`,
    value: { type: 'u32', value },
  });
  const digests = (key: string, value: readonly string[]): KeyValue => ({
    key: `quantd.tune.${key}_sha256`,
    value: { type: 'array', of: 'string', value },
  });
  const keys = [
    ...[count('method', TUNE_METHOD), count('steps', steps), count('ctx', ctx)],
    ...[digests('source', source), digests('input', input), digests('calibration', texts)],
  ];
  const stem = name.replace(/(-\d{5}-of-\d{5})?\.gguf$/i, '');
  return parts
    .toSorted((a, b) => (a.gguf.split?.part ?? 0) - (b.gguf.split?.part ?? 0))
    .map(({ file, gguf }, part) =>
      planCopy(
        parts.length === 1 ? name : partName(stem, part, parts.length),
        mergeMetadata(carriedMetadata(gguf), part === 0 ? keys : []),
        gguf.tensors.map((tensor) => ({ file, tensor })),
      ),
    );
}

/**
 * Identifies the inputs that the header does not name: the source's config decides its graph, and its tokenizer
 * and chat template decide the tokens. The output's journal stores this id, so it must not change between versions.
 */
export function hiddenInputsId(
  sha256: Sha256,
  { embedding, layers, head, tables }: Forward,
  { calibration, scored }: TuningText,
): string {
  const operations = [embedding.layer, ...layers, head].map((layer) => layer.operations);
  const graph = JSON.stringify([embedding.lookups.map(({ factor }) => factor), operations, tables]);
  const tokens = calibration.chunks.slice(scored.length).map((chunk) => chunk.join());
  return runId(sha256, ['tune inputs', graph, ...tokens]);
}
