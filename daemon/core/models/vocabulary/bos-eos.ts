/**
 * Determines which special tokens (BOS, EOS) a tokenizer puts around a text.
 *
 *   the post-processor of tokenizer.json ──▶ readFrame ──▶ Frame ──▶ byte-level.ts, sentence-piece.ts
 */

import { type ConfigReader, isJsonObject } from '../../checkpoint/config.ts';
import type { Json, JsonObject } from '../../checkpoint/json.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { bool } from '../key-values.ts';

/** What the post-processor puts around a text. */
export interface Frame {
  readonly before: boolean;
  readonly after: boolean;
  /** The token after a text. */
  readonly last?: string;
  /** Whether a separator goes between the texts of a pair; undefined if pairs are not framed. */
  readonly between: boolean;
}

const frameKinds: readonly Json[] = ['ByteLevel', 'TemplateProcessing'];

/** Undefined if tokenizer.json has no post-processor. */
export function readFrame(tokenizer: ConfigReader): Frame | undefined {
  const { post_processor: processor } = tokenizer.values;
  if (!isJsonObject(processor)) return undefined;
  const { type, processors } = processor;
  const all: readonly Json[] =
    type === 'Sequence' && Array.isArray(processors) ? processors : [processor];
  const steps = all.filter(isJsonObject);
  const unknown = steps.find((step) => !frameKinds.includes(step['type'] ?? null));
  if (unknown !== undefined) {
    const why = `${JSON.stringify(unknown['type'])} is not one of ${frameKinds.join(', ')}`;
    return tokenizer.wrong('post_processor', why);
  }
  const template = steps.find((step) => step['type'] === 'TemplateProcessing');
  const single = template === undefined ? [] : kindsOf(template['single']);
  const pair = template === undefined ? [] : kindsOf(template['pair']);
  const after = single.length > 1 && single.at(-1) === 'SpecialToken';
  const last = after ? lastToken(template?.['single']) : undefined;
  return {
    before: single[0] === 'SpecialToken',
    after,
    last,
    between: pair.indexOf('Sequence') + 1 < pair.lastIndexOf('Sequence'),
  };
}

/** For each entry of a template whether it is a `SpecialToken` or a `Sequence`, the text itself. */
function kindsOf(template: Json | undefined): string[] {
  if (!Array.isArray(template)) return [];
  return template.filter(isJsonObject).flatMap((entry: JsonObject) => Object.keys(entry));
}

function lastToken(template: Json | undefined): string | undefined {
  const entry = Array.isArray(template) ? template.at(-1) : undefined;
  const token = isJsonObject(entry) ? entry['SpecialToken'] : undefined;
  const id = isJsonObject(token) ? token['id'] : undefined;
  return typeof id === 'string' ? id : undefined;
}

/** Written only if a second text is framed, and then it is the frame of that text. */
export function separatorKeys({ between }: Frame): KeyValue[] {
  return between ? [bool('tokenizer.ggml.add_sep_token', false)] : [];
}
