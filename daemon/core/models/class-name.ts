/**
 * Finds the model's class where config.json names a wrapper or nothing.
 *
 *   config.json + the families' classes ──▶ correctClass ──▶ config.json, and a notice
 *
 * Any other unknown class stays unknown: `Qwen3ForSequenceClassification` has the `model_type` of a known
 * family too, but computes something else.
 */

import type { JsonObject } from '../checkpoint/json.ts';
import { classOf } from '../checkpoint/normalize/rewrite.ts';
import { quoted } from './quoted.ts';

/** Trainers that save the wrapper instead of the model write its class. */
const WRAPPER =
  /^(?:FullyShardedDataParallel|(?:Distributed)?DataParallel|OptimizedModule|DeepSpeedEngine)$/;
const TASK =
  /(?:ForCausalLM|ForConditionalGeneration|ForMaskedLM|ForPreTraining|ForSequenceClassification|Model)$/;

/** A class without its task, such as `Qwen3_5Moe`. */
export const classStem = (name: string): string => name.replace(TASK, '');

interface CorrectedClass {
  readonly config: JsonObject;
  readonly notices: readonly string[];
  /** Whether config.json names the class of the model without its head. */
  readonly isInner?: boolean;
}

export function correctClass(config: JsonObject, classes: readonly string[]): CorrectedClass {
  const { architectures = null } = config;
  const stated = Array.isArray(architectures) ? (architectures[0] ?? null) : architectures;
  const found =
    typeof stated === 'string'
      ? unwrapped(stated, config, classes)
      : stated === null && byModelType(config, classes);
  if (!found || classes.includes(String(stated))) return { config, notices: [] };
  const says = typeof stated === 'string' ? `the class ${quoted(stated)}` : 'no class';
  return {
    config: { ...config, architectures: [found] },
    notices: [`config.json names ${says}: using ${found}`],
    isInner: stated === `${classStem(found)}Model`,
  };
}

/** sentence-transformers saves a decoder without its head, as in `LlamaModel`. */
export function withDecoderClass(config: JsonObject, classes: readonly string[]): JsonObject {
  const stated = classOf(config);
  const decoder = stated.replace(/(?:Text)?Model$/, 'ForCausalLM');
  const isKnown = classes.includes(classOf(correctClass(config, classes).config));
  return !isKnown && classes.includes(decoder) ? { ...config, architectures: [decoder] } : config;
}

function unwrapped(
  stated: string,
  config: JsonObject,
  classes: readonly string[],
): string | undefined {
  if (WRAPPER.test(stated)) return byModelType(config, classes);
  // Early conversions have `LLaMAForCausalLM`.
  const inner = stated.replace(/^(?:FSDP)+/, '').toLowerCase();
  // Unsloth saves merged multimodal models with the class of their inner model.
  const outer = inner.replace(/model$/, 'forconditionalgeneration');
  const findClass = (name: string) => classes.find((known) => known.toLowerCase() === name);
  return findClass(inner) ?? findClass(outer);
}

/** `qwen3_5_moe` and `qwen3_5_moe_text` are `Qwen3_5Moe`. */
function byModelType(config: JsonObject, classes: readonly string[]): string | undefined {
  const { model_type: type, text_config: text } = config;
  if (typeof type !== 'string') return undefined;
  const plain = (name: string): string => name.replaceAll('_', '').toLowerCase();
  const fitting = classes.filter(
    (known) => plain(classStem(known)) === plain(type.replace(/_text$/, '')),
  );
  const task = text ? 'ForConditionalGeneration' : 'ForCausalLM';
  return fitting.find((known) => known.endsWith(task)) ?? fitting[0];
}
