/** Applies `is_causal` of config.json, with which transformers replaces the attention mask of any family. */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { Model, ModelFamily } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { bool } from '../key-values.ts';

const KEY = 'is_causal';

/**
 * With `attention.causal` false, llama.cpp was found to give transformers' vectors for these architectures.
 * It gives others for LFM, and for every family with a sliding window.
 */
const BIDIRECTIONAL_DECODERS: ReadonlySet<string> = new Set([
  'deepseek2',
  'glm4moe',
  'granite',
  'granitehybrid',
  'granitemoe',
  'llama',
  'minimax-m2',
  'mistral3',
  'nemotron_h_moe',
  'phi3',
  'qwen2',
  'qwen3',
  'qwen35',
  'qwen35moe',
  'qwen3moe',
  'qwen3next',
  'qwen3vl',
  'qwen3vlmoe',
  'smollm3',
]);

/**
 * @returns the same model if it has its family's usual mask
 * @throws FaultError QD-2206, QD-2307
 */
export function withAttentionMask(
  model: Model,
  checkpoint: Checkpoint,
  { architecture, isEncoderOnly }: ModelFamily,
): Model {
  const root = new ConfigReader('config.json', checkpoint.config);
  const text = root.has('text_config') ? root.object('text_config') : root;
  const usual = !isEncoderOnly;
  const isCausal = text.boolean(KEY, { default: usual });
  const refuse = (why: string, hint?: string): never => {
    throw new FaultError(modelFaults.unsupportedConfig, { file: root.file, key: KEY, why, hint });
  };
  if (root.boolean(KEY, { default: isCausal }) !== isCausal) {
    refuse(
      'it differs from text_config, and transformers ignores it here for some families',
      'move it into text_config if the model was trained with it; otherwise remove it',
    );
  }
  if (isCausal === usual) return model;
  if (isCausal) refuse(`the attention of ${architecture} must be bidirectional`);
  if (!BIDIRECTIONAL_DECODERS.has(architecture))
    refuse(
      `llama.cpp is known to match transformers only with causal attention in ${architecture}`,
    );
  const parameters = [...model.parameters, bool(`${architecture}.attention.causal`, false)];
  return { ...model, parameters, isBidirectionalDecoder: true };
}
