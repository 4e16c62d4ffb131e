/**
 * Gemma 4's assistants: draft heads of a few layers that propose the model's next tokens (MTP).
 *
 *   Checkpoint ──▶ the layers and keys of gemma4.ts, and two projections ──▶ Model
 *
 * A head reads the hidden state and the keys and values of its model, so it has no forward pass of its own.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import type { Model, ModelFamily } from '../family.ts';
import { modelFaults } from '../faults.ts';
import { u32 } from '../key-values.ts';
import { defineFamily } from '../kit/define-family.ts';
import { derived, type Hparam, type ValuesOf, WIDTH_MAX } from '../kit/hparams.ts';
import { gemma4Parts } from './gemma4.ts';
import { type Gemma4, gemma4Hparams } from './gemma4-hparams.ts';

const ARCHITECTURE = 'gemma4-assistant';

/** Whatever config.json says, all layers use the keys and values of the model, and none is twice as wide. */
const sharedLayers: Hparam<number, Pick<Gemma4, 'layers'>> = {
  read: () => 0,
  write: (_, h) => [u32('attention.shared_kv_layers', h.layers)],
};

/** The hidden size of the model that it belongs to. */
const backbone: Hparam<number> = {
  read: ({ file }, _, { config }) =>
    new ConfigReader(file, config).integer('backbone_hidden_size', { min: 1, max: WIDTH_MAX }),
  write: (size) => [u32('embedding_length_out', size)],
};

const hparams = {
  ...gemma4Hparams,
  // llama.cpp does not soft-cap a head's logits.
  softcap: { read: gemma4Hparams.softcap.read },
  sharedLayers,
  backbone,
  mtpLayers: derived('nextn_predict_layers', (h: Gemma4) => h.layers),
};

const searchTables = {
  pattern: /^masked_embedding\./,
  reason: 'llama.cpp does not use the tables for a faster search of the best token',
};

export const gemma4Assistant: ModelFamily = {
  ...defineFamily<ValuesOf<typeof hparams>>({
    architecture: ARCHITECTURE,
    classes: ['Gemma4AssistantForCausalLM', 'Gemma4UnifiedAssistantForCausalLM'],
    hparams,
    ...gemma4Parts,
    config: (root) => root.object('text_config'),
    embed(l, h) {
      l.tensor('pre_projection.weight', 'nextn.pre_projection.weight', [h.hidden, 2 * h.backbone]);
      l.tensor('post_projection.weight', 'nextn.post_projection.weight', [h.backbone, h.hidden]);
      gemma4Parts.embed(l, h);
    },
    layer: (l, h, n) => gemma4Parts.layer(l, { ...h, sharedLayers: h.layers }, n),
    leaveOut: () => [searchTables],
  }),
  forward: refuseAlone,
  configOf: refuseAlone,
};

function refuseAlone(): never {
  throw new FaultError(modelFaults.headAlone);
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
