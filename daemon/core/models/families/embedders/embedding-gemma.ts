/** EmbeddingGemma: Gemma 3 with bidirectional attention, and two Dense modules after the pooling. */

import type { SentenceModule } from '../../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../../checkpoint/config.ts';
import type { ModelFamily } from '../../family.ts';
import { u32 } from '../../key-values.ts';
import { encoderOnly } from '../../kit/define-embedder.ts';
import { defineFamily } from '../../kit/define-family.ts';
import { type Hparam, refuse, type ValuesOf, WIDTH_MAX } from '../../kit/hparams.ts';
import { gemma3Definition, isEmbeddingGemma } from '../gemma3.ts';

interface Dense {
  readonly path: string;
  readonly name: string;
  readonly inputs: number;
  readonly outputs: number;
}

function readDense({ path, config: values }: SentenceModule, name: string): Dense {
  const config = new ConfigReader(`${path}/config.json`, values);
  const inputs = config.integer('in_features', { min: 1, max: WIDTH_MAX });
  const outputs = config.integer('out_features', { min: 1, max: WIDTH_MAX });
  const why = 'llama.cpp applies only the matrix of a Dense module';
  if (config.boolean('bias', { default: true })) refuse(config, 'bias', why);
  if (config.boolean('use_residual', { default: false })) refuse(config, 'use_residual', why);
  if (!config.string('activation_function').endsWith('.Identity'))
    refuse(config, 'activation_function', why);
  return { path, name, inputs, outputs };
}

const dense: Hparam<readonly Dense[], { readonly hidden: number }> = {
  read: (_, { hidden }, { modules = [] }) => {
    const all = modules
      .filter(({ type }) => type === 'Dense')
      .map((each, at) => readDense(each, `dense_${at + 2}`));
    const [up, down] = all;
    if (up === undefined) return [];
    if (
      all.length === 2 &&
      up.inputs === hidden &&
      down?.inputs === up.outputs &&
      down.outputs === hidden
    )
      return all;
    return refuse(
      { file: 'modules.json' },
      'Dense',
      `llama.cpp needs two of them, from ${hidden} dimensions and back`,
    );
  },
  write: (all) =>
    all.flatMap(({ name, inputs, outputs }) => [
      u32(`${name}_feat_in`, inputs),
      u32(`${name}_feat_out`, outputs),
    ]),
};

// `accepts` has checked the setting that Gemma 3 refuses.
const causal: Hparam<void> = { read: () => undefined };

const hparams = { ...gemma3Definition.hparams, causal, dense };

export const embeddingGemma: ModelFamily = {
  ...defineFamily<ValuesOf<typeof hparams>>({
    ...gemma3Definition,
    architecture: 'gemma-embedding',
    classes: ['Gemma3TextModel'],
    accepts: isEmbeddingGemma,
    lora: { embedding: 'scaled' },
    hparams,
    head(l, h) {
      l.normWeight('model.norm', 'output_norm', h.hidden);
      for (const { path, name, inputs, outputs } of h.dense) {
        l.tensor(`${path}/linear.weight`, `${name}.weight`, [outputs, inputs]);
      }
    },
    // This key affects only decoding, and llama.cpp's converter omits it here.
    vocabulary: (...all) =>
      gemma3Definition
        .vocabulary(...all)
        .filter(({ key }) => key !== 'tokenizer.ggml.clean_spaces'),
    leaveOut: () => [{ pattern: /^lm_head\./, reason: 'an embedding model needs no output head' }],
  }),
  ...encoderOnly,
  hasDenseModules: true,
};
