/**
 * Turns the definition of a family into its tensor table, GGUF keys and forward pass.
 *
 *   hparams (hparams.ts) + layer (layer-builder.ts) ──▶ defineFamily ──▶ ModelFamily
 *
 * docs/internals/adding-a-family.md is the guide, and families/qwen/qwen3.ts the shortest example.
 */

import type { Checkpoint } from '../../checkpoint/checkpoint.ts';
import { ConfigReader } from '../../checkpoint/config.ts';
import { countMtp, inputProblem, withoutMtp } from '../../checkpoint/mtp.ts';
import type { KeyValue } from '../../gguf/metadata.ts';
import { outputTensor } from '../categories.ts';
import type { DescribeOptions, ModelFamily, ModelShape } from '../family.ts';
import { weightsOf } from '../forward/layer-writer.ts';
import { type Loop, listVisits, withSharedStatistics } from '../forward/visits.ts';
import type { ActivationRegister, Forward, InputStage, Layer, RopeTable } from '../forward.ts';
import { str, u32 } from '../key-values.ts';
import {
  type Expected,
  foreignMtp,
  type LeaveOut,
  type Matched,
  matchTensors,
  otherEncoders,
  tiedHead,
} from '../tensor-table.ts';
import { describeByteLevel } from '../vocabulary/byte-level.ts';
import { describeSentencePiece, isSentencePiece } from '../vocabulary/sentence-piece.ts';
import { type EndSizes, embedding, logits } from './ends.ts';
import {
  generatedTensors,
  type Hparams,
  readBack,
  readHparams,
  textConfig,
  writeHparams,
} from './hparams.ts';
import { type Build, HIDDEN, LayerBuilder, type Prefixes } from './layer-builder.ts';

interface Sizes extends EndSizes {
  readonly layers: number;
  readonly heads: number;
  readonly kvHeads: number;
  readonly epsilon: number;
  readonly experts?: number;
  /** Residual streams, if more than one. */
  readonly streams?: number;
  readonly loop?: Loop;
  /** Set if the vocabulary has fewer tokens than the embedding has rows. The other logits are dropped. */
  readonly tokens?: number;
}

export interface FamilyDefinition<H>
  extends Pick<
    ModelFamily,
    | 'architecture'
    | 'classes'
    | 'savedAs'
    | 'lora'
    | 'accepts'
    | 'claims'
    | 'ropeSettings'
    | 'ropeTensors'
    | 'hasMxfp4Experts'
    | 'encoders'
    | 'notices'
  > {
  readonly hparams: Hparams<H>;
  /** The part of config.json that the rows read; by default the root, with `text_config` on top. */
  readonly config?: (root: ConfigReader) => ConfigReader;
  /** Whether a checkpoint stores the weights of norms minus one. */
  readonly hasZeroCenteredNorms?: boolean;
  /** The input stage; `embedding` by default. */
  readonly embed?: (l: LayerBuilder, h: NoInfer<H>) => void;
  /** Layer n, from 0. It reads the hidden state and updates it. In a `loop` it is called for each pass. */
  readonly layer: (l: LayerBuilder, h: NoInfer<H>, n: number, pass: number) => void;
  /** The output head; `logits` by default. */
  readonly head?: (l: LayerBuilder, h: NoInfer<H>) => void;
  /** Tables of angles that get the first numbers, whichever layer uses them first. */
  readonly tables?: (h: H) => readonly RopeTable[];
  /**
   * Declares the MTP layers, which are converted but never run. A checkpoint whose MTP layers do not match is
   * read without them.
   */
  readonly mtp?: (builderAt: (prefixes: Prefixes) => LayerBuilder, h: H) => void;
  /** Other tensors that a checkpoint or GGUF may have, and no output needs. */
  readonly leaveOut?: (h: H) => readonly LeaveOut[];
  /** For the rules of recipes, where the rows of these names do not apply. */
  readonly shape?: (h: H) => Partial<ModelShape>;
  /** The `tokenizer.*` keys; `tokenizerKeys` by default. */
  readonly vocabulary?: typeof tokenizerKeys;
}

/** @param rows of the embedding table */
export function tokenizerKeys(
  checkpoint: Checkpoint,
  rows: number,
  { preTokenizer }: DescribeOptions,
): KeyValue[] {
  return isSentencePiece(checkpoint)
    ? describeSentencePiece(checkpoint, rows)
    : describeByteLevel(checkpoint, rows, preTokenizer);
}

/** For a vocabulary whose rule llama.cpp's converter gives another name than quantd does. */
export function withRuleName(rule: string, name: string): typeof tokenizerKeys {
  return (checkpoint, rows, options) =>
    tokenizerKeys(checkpoint, rows, options).map((entry) =>
      entry.key === 'tokenizer.ggml.pre' && entry.value.value === rule
        ? str(entry.key, options.preTokenizer ?? name)
        : entry,
    );
}

/** Adds the ids of special tokens that no file of the checkpoint names. @param texts by the name in their keys */
export function withTokenIds(
  texts: Readonly<Record<string, string>>,
  keysOf = tokenizerKeys,
): typeof tokenizerKeys {
  return (checkpoint, rows, options) => {
    const keys = keysOf(checkpoint, rows, options);
    const list = keys.find(({ key }) => key === 'tokenizer.ggml.tokens')?.value;
    const tokens: readonly unknown[] = list?.type === 'array' ? [...list.value] : [];
    const ids = Object.entries(texts)
      .filter(([, text]) => tokens.includes(text))
      .map(([name, text]) => u32(`tokenizer.ggml.${name}_token_id`, tokens.indexOf(text)));
    return [...keys.filter(({ key }) => ids.every((id) => id.key !== key)), ...ids];
  };
}

export function defineFamily<H extends Sizes>(family: FamilyDefinition<H>): ModelFamily {
  const { architecture, classes, hparams } = family;
  const [firstClass = ''] = classes;
  return {
    architecture,
    classes,
    savedAs: family.savedAs,
    lora: family.lora,
    accepts: family.accepts,
    claims: family.claims,
    ropeSettings: family.ropeSettings,
    ropeTensors: family.ropeTensors,
    hasMxfp4Experts: family.hasMxfp4Experts,
    encoders: family.encoders,
    notices: family.notices,
    describe: (checkpoint, options = {}) => {
      const { h, config, tensors, leftOut } = open(family, checkpoint);
      const { layers, heads, kvHeads, experts = 0, loop } = h;
      const visits = loop && { visits: listVisits(layers, loop).length };
      return {
        shape: { architecture, layers, heads, kvHeads, experts, ...visits, ...family.shape?.(h) },
        tensors,
        parameters: writeHparams(hparams, h, config).map(({ key, value }) => {
          return { key: `${architecture}.${key}`, value };
        }),
        vocabulary: (family.vocabulary ?? tokenizerKeys)(
          checkpoint,
          h.tokens ?? h.vocabulary,
          options,
        ),
        leftOut,
      };
    },
    forward: (checkpoint) => {
      const { h, tensors } = open(family, checkpoint);
      return run(family, h, { ...buildOf(family, h, checkpoint), weights: weightsOf(tensors) });
    },
    configOf: (facts) => ({ architectures: [firstClass], ...readBack(hparams, facts) }),
    tensors: (checkpoint) => open(family, checkpoint).tensors,
  };
}

interface Opened<H> extends Matched {
  readonly h: H;
  readonly config: ConfigReader;
}

function open<H extends Sizes>(family: FamilyDefinition<H>, checkpoint: Checkpoint): Opened<H> {
  const count = family.mtp === undefined ? 0 : countMtp(checkpoint);
  try {
    return match(family, checkpoint);
  } catch (error) {
    if (count === 0) throw error;
    const reason = `the MTP layer cannot be used, and the model runs without it (${inputProblem(error)})`;
    // A fault outside the MTP layer is raised again here.
    const opened = match(family, withoutMtp(checkpoint));
    return { ...opened, leftOut: [...opened.leftOut, { count, reason }] };
  }
}

const needless: readonly LeaveOut[] = [
  // Old exports contain tensors that follow from the config.
  { pattern: /\.rotary_emb\.inv_freq$/, reason: 'RoPE frequencies are derived from config.json' },
  { pattern: /_proj\.activation_scale$/, reason: 'llama.cpp does not use activation scales' },
];

function match<H extends Sizes>(family: FamilyDefinition<H>, checkpoint: Checkpoint): Opened<H> {
  const config =
    family.config?.(new ConfigReader('config.json', checkpoint.config)) ??
    new ConfigReader('config.json', textConfig(checkpoint.config));
  const h = readHparams(family.hparams, config, checkpoint);
  const expected: Expected[] = [];
  const build = { ...buildOf(family, h, checkpoint), expected };
  run(family, h, build);
  family.mtp?.((prefixes) => startLayer(build, h, prefixes), h);
  // Each visit of a layer declares its tensors again.
  const distinct = [...new Map(expected.map((tensor) => [tensor.name, tensor])).values()];
  const { tensors, leftOut } = matchTensors(distinct, checkpoint, [
    ...(family.leaveOut?.(h) ?? []),
    ...needless,
    ...(family.mtp === undefined ? [foreignMtp] : []),
    otherEncoders,
    ...(h.tied ? [tiedHead] : []),
  ]);
  return { h, config, tensors: [...generatedTensors(family.hparams, h), ...tensors], leftOut };
}

function buildOf<H extends Sizes>(family: FamilyDefinition<H>, h: H, from: Checkpoint): Build {
  return {
    isGguf: from.isGguf === true,
    epsilon: h.epsilon,
    hasZeroCenteredNorms: family.hasZeroCenteredNorms === true,
    weights: new Map(),
    tables: [...(family.tables?.(h) ?? [])],
  };
}

/** Numbers per token of the hidden state. */
const stateWidth = ({ hidden, streams = 1 }: Sizes): number => hidden * streams;

function startLayer(build: Build, h: Sizes, prefixes?: Prefixes): LayerBuilder {
  const l = new LayerBuilder(build, prefixes);
  l.ops.read(HIDDEN, stateWidth(h));
  return l;
}

function run<H extends Sizes>(family: FamilyDefinition<H>, h: H, build: Build): Forward {
  const input = new LayerBuilder(build);
  (family.embed ?? embedding)(input, h);
  const { lookups, slices } = input;
  const head = startLayer(build, h);
  (family.head ?? logits)(head, h);
  const layers = listVisits(h.layers, h.loop).map(({ layer: n, pass }) => {
    const l = startLayer(build, h, { source: `model.layers.${n}.`, name: `blk.${n}.` });
    l.ops.leave(HIDDEN);
    family.layer(l, h, n, pass);
    return l.ops.finish();
  });
  const last = withoutPadding(head.ops.finish(), h);
  return {
    hiddenWidth: stateWidth(h),
    vocabulary: h.vocabulary,
    embedding: { lookups, layer: input.ops.finish(), ...(slices && { slices }) },
    layers: withSharedStatistics(layers),
    head: last,
    tables: build.tables,
    boundaries: boundariesOf(layers, last, { register: HIDDEN, width: stateWidth(h) }, slices),
  };
}

function withoutPadding(head: Layer, { vocabulary, tokens = vocabulary }: Sizes): Layer {
  if (tokens === vocabulary) return head;
  const weights = head.weights.map((weight) =>
    weight.tensor === outputTensor
      ? ({ ...weight, shape: weight.shape.with(1, tokens), isPadded: true } as const)
      : weight,
  );
  return { ...head, weights };
}

/** As Forward.boundaries: a register crosses those between the layer that leaves it and its last reader. */
function boundariesOf(
  layers: readonly Layer[],
  head: Layer,
  hidden: ActivationRegister,
  slices: InputStage['slices'],
): ActivationRegister[][] {
  const lastReader = new Map(
    [...layers, head].flatMap(({ reads }, n) =>
      reads.map(({ register }) => [register, n] as const),
    ),
  );
  let alive: ActivationRegister[] = [];
  return Array.from({ length: layers.length + 1 }, (_, n) => {
    const left = layers[n - 1]?.leaves.slice(1) ?? [];
    alive = [...alive, ...left].filter(({ register }) => (lastReader.get(register) ?? -1) >= n);
    const width = (layers.length - n) * (slices?.width ?? 0);
    return [hidden, ...alive, ...(slices && width > 0 ? [{ register: slices.from, width }] : [])];
  });
}
