/**
 * Gemma 4's assistants: draft heads of a few layers that propose the model's next tokens (MTP).
 *
 *   Checkpoint ──▶ the table and keys of gemma4.ts, and two projections ──▶ Model
 *
 * A head reads the hidden state and the keys and values of its model, so it has no forward pass of its own.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { Described, Model, ModelFamily } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { u32 } from '../key-values.ts';
import { expectTensors, type Matched, matchTensors, tiedHead } from '../tensor-table.ts';
import { describeVocabulary } from '../vocabulary/tokenizer.ts';
import { parameters, ropeFactors, tensorTable, tokenizerKind } from './gemma4.ts';
import { type Gemma4Config, readGemma4Config } from './gemma4-config.ts';

const ARCHITECTURE = 'gemma4-assistant';
const WIDTH_MAX = 2 ** 20;

export const gemma4Assistant: ModelFamily = {
  architecture: ARCHITECTURE,
  classes: ['Gemma4AssistantForCausalLM', 'Gemma4UnifiedAssistantForCausalLM'],
  describe,
  forward: refuseAlone,
  configOf: refuseAlone,
  tensors: (checkpoint) => tensorsOf(configOf(checkpoint), checkpoint).tensors,
};

function refuseAlone(): never {
  throw new FaultError(modelFaults.headAlone);
}

interface HeadConfig extends Gemma4Config {
  /** The hidden size of the model that it belongs to. */
  readonly backbone: number;
}

function configOf({ config: root }: Checkpoint): HeadConfig {
  const file = new ConfigReader('config.json', root);
  // All its layers share the keys and values of the model.
  const text = { ...file.object('text_config').values, num_kv_shared_layers: 0 };
  const config = readGemma4Config({ ...root, text_config: text });
  const backbone = file.integer('backbone_hidden_size', { min: 1, max: WIDTH_MAX });
  return { ...config, sharedLayers: config.layers, backbone };
}

const searchTables = {
  pattern: /^masked_embedding\./,
  reason: 'llama.cpp does not use the tables for a faster search of the best token',
};

function tensorsOf(config: HeadConfig, checkpoint: Checkpoint): Matched {
  const { hidden, backbone, layers, tied } = config;
  const projection = (name: string, shape: readonly number[]) => {
    const source = `${name}_projection.weight`;
    return { source, name: `nextn.${source}`, shape: () => shape, keepF32: false };
  };
  const table = [
    ...tensorTable,
    projection('pre', [hidden, 2 * backbone]),
    projection('post', [backbone, hidden]),
  ];
  const unused = tied ? [searchTables, tiedHead] : [searchTables];
  const { tensors, leftOut } = matchTensors(
    expectTensors(table, config, layers),
    checkpoint,
    unused,
  );
  return { tensors: [ropeFactors(config), ...tensors], leftOut };
}

function describe(checkpoint: Checkpoint): Described {
  const config = configOf(checkpoint);
  const { layers, heads, kvHeads } = config;
  return {
    shape: { architecture: ARCHITECTURE, layers, heads, kvHeads: kvHeads[0] ?? 0, experts: 0 },
    ...tensorsOf(config, checkpoint),
    parameters: [
      // llama.cpp does not soft-cap a head's logits.
      ...parameters(config, ARCHITECTURE).filter(({ key }) => !key.endsWith('softcapping')),
      u32(`${ARCHITECTURE}.embedding_length_out`, config.backbone),
      u32(`${ARCHITECTURE}.nextn_predict_layers`, layers),
    ],
    vocabulary: describeVocabulary(checkpoint, config.vocabulary, tokenizerKind),
  };
}

/** @throws FaultError QD-2312 unless `head` can read the hidden state and KV cache of `model` */
export function checkHead(head: Model, model: Model): void {
  const refuse = (why: string): never => {
    throw new FaultError(modelFaults.otherHead, { why });
  };
  if (head.shape.architecture !== ARCHITECTURE) {
    refuse(`its architecture is ${head.shape.architecture}`);
  }
  if (model.shape.architecture !== 'gemma4') {
    refuse(`it is for Gemma 4, not for ${model.shape.architecture}`);
  }
  const [own, wanted] = [sizesOf(head, 'embedding_length_out'), sizesOf(model, 'embedding_length')];
  for (const [what, size] of Object.entries(own)) {
    if (size !== wanted[what]) refuse(`${what}: ${size} in the head, ${wanted[what]} in the model`);
  }
}

function sizesOf(model: Model, width: string): Record<string, unknown> {
  const keys = [...model.general, ...model.parameters];
  const stated = (name: string): unknown =>
    keys.find(({ key }) => key === `${model.shape.architecture}.${name}`)?.value.value;
  return {
    'hidden size': stated(width),
    tokens: model.tensors.find(({ name }) => name === 'token_embd.weight')?.shape[1],
    'heads of keys': model.shape.kvHeads,
    'size of keys': stated('attention.key_length_swa'),
    'size of keys in full layers': stated('attention.key_length'),
  };
}
