/**
 * Finds the model family that handles a checkpoint.
 *
 *   config.json's architectures[0] ──▶ describeModel ──▶ Model  (read next: families/qwen/qwen3.ts)
 *
 * Adding a family is one file and one entry of the list below.
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import type { CalledModel, GivenMetadata } from '../../../proto/requests/requests.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import type { ConfigReader } from '../checkpoint/config.ts';
import { normalize } from '../checkpoint/normalize/normalize.ts';
import { classStem } from './class-name.ts';
import { deepseek3 } from './families/deepseek3.ts';
import { deepseek4 } from './families/deepseek4.ts';
import { bert, xlmRoberta } from './families/embedders/bert.ts';
import { embeddingGemma } from './families/embedders/embedding-gemma.ts';
import { modernBert } from './families/embedders/modern-bert.ts';
import { nomicBert } from './families/embedders/nomic-bert.ts';
import { flint } from './families/flint.ts';
import { gemma3 } from './families/gemma3.ts';
import { gemma4 } from './families/gemma4.ts';
import { gemma4Assistant } from './families/gemma4-assistant.ts';
import { glm4Moe } from './families/glm4-moe.ts';
import { glm4MoeLite, glmDsa } from './families/glm5.ts';
import { glm5Next } from './families/glm5-next.ts';
import { gptOss } from './families/gpt-oss.ts';
import { granite, graniteMoe } from './families/granite.ts';
import { granite4 } from './families/granite4.ts';
import { inkling2 } from './families/inkling2.ts';
import { lfm2, lfm2Moe } from './families/lfm2.ts';
import { lfm3 } from './families/lfm3.ts';
import { llama } from './families/llama.ts';
import { minimaxM2 } from './families/minimax-m2.ts';
import { mistral3 } from './families/mistral3.ts';
import { mixtral } from './families/mixtral.ts';
import { museGlimmer } from './families/muse-glimmer.ts';
import { nemotronH, nemotronHMoe } from './families/nemotron-h.ts';
import { phi3 } from './families/phi3.ts';
import { qwen2, qwen25Vl } from './families/qwen/qwen2.ts';
import { qwen3 } from './families/qwen/qwen3.ts';
import { qwen3Moe } from './families/qwen/qwen3-moe.ts';
import { qwen3Next } from './families/qwen/qwen3-next.ts';
import { qwen3Vl, qwen3VlMoe } from './families/qwen/qwen3-vl.ts';
import { qwen4 } from './families/qwen/qwen4.ts';
import { qwen35, qwen35Moe } from './families/qwen/qwen35.ts';
import { smollm3 } from './families/smollm3.ts';
import { spark } from './families/spark.ts';
import type { Described, DescribeOptions, Model, ModelFamily, ModelTensor } from './family.ts';
import { modelFaults } from './faults.ts';
import type { Forward } from './forward.ts';
import { GgufMetadata } from './gguf-facts.ts';
import { generalKeys } from './metadata/general-keys.ts';
import { purposeOf, withPurpose, withQuestion } from './metadata/model-task.ts';
import { countElements, sizeLabel } from './metadata/size-label.ts';
import { quoted } from './quoted.ts';
import { otherEncoders } from './tensor-table.ts';

export const families: readonly ModelFamily[] = [
  deepseek3,
  deepseek4,
  flint,
  gemma3,
  gemma4,
  gemma4Assistant,
  glm4Moe,
  glm4MoeLite,
  glmDsa,
  glm5Next,
  gptOss,
  granite,
  graniteMoe,
  ...granite4,
  inkling2,
  lfm2,
  lfm2Moe,
  lfm3,
  llama,
  minimaxM2,
  mistral3,
  mixtral,
  museGlimmer,
  nemotronH,
  nemotronHMoe,
  phi3,
  smollm3,
  spark,
  qwen2,
  qwen25Vl,
  qwen3,
  qwen3Moe,
  qwen3Next,
  qwen3Vl,
  qwen3VlMoe,
  qwen35,
  qwen35Moe,
  ...qwen4,
  bert,
  xlmRoberta,
  modernBert,
  nomicBert,
  embeddingGemma,
];

export const knownClasses: readonly string[] = families.flatMap(({ classes }) => classes);

interface ModelOptions extends DescribeOptions {
  /** Where the name comes from; without it the user gave it, and it is written unchanged. */
  readonly from?: CalledModel['from'];
  /** The front matter of the model card, as parsed YAML. */
  readonly card?: unknown;
  readonly metadata?: GivenMetadata;
}

/**
 * Describes the checkpoint as a model in a GGUF.
 *
 * @throws FaultError QD-2301 when no family knows the architecture, else what the family finds
 */
export function describeModel(
  checkpoint: Checkpoint,
  name: string,
  options: ModelOptions = {},
): Model {
  const purpose = purposeOf(checkpoint, { name, card: options.card }, findFamily(checkpoint));
  const described = withPurpose(
    familyOf(checkpoint).describe(withQuestion(checkpoint, purpose), options),
    purpose,
  );
  return withGeneral(described, checkpoint, name, options);
}

/**
 * Describes the encoders of the checkpoint as the model of an mmproj file.
 *
 * @throws FaultError QD-2310 if it has none, or none that this version knows; else what the family finds
 */
export function describeEncoders(
  checkpoint: Checkpoint,
  name: string,
  options: ModelOptions & { readonly processor: ConfigReader },
): Model {
  const family = familyOf(checkpoint);
  const described = hasEncoders(checkpoint) && family.encoders?.(checkpoint, options.processor);
  if (described && described.tensors.length > 0) {
    return withGeneral(described, checkpoint, name, options);
  }
  const why = hasEncoders(checkpoint)
    ? `this version does not support these encoders of ${family.architecture}`
    : 'the checkpoint has no vision or audio encoder';
  throw new FaultError(modelFaults.noEncoders, { why });
}

export function hasEncoders({ tensors, unusable }: Checkpoint): boolean {
  return [...tensors.keys(), ...unusable.keys()].some((name) => otherEncoders.pattern.test(name));
}

function withGeneral(
  described: Described,
  checkpoint: Checkpoint,
  name: string,
  { from = 'option', card, metadata }: ModelOptions,
): Model {
  const { shape, tensors } = described;
  const general = generalKeys({
    architecture: shape.architecture,
    name,
    isTyped: from === 'option',
    card,
    metadata,
    generationConfig: checkpoint.generationConfig,
    elements: countElements(tensors),
    counted: sizeLabel(tensors, shape.experts),
  });
  return { ...described, general };
}

// Several stages of a run ask for them, and matching the tensors of a large mixture of experts takes half a second.
const forwards = new WeakMap<Checkpoint, Forward>();
const tensorLists = new WeakMap<Checkpoint, readonly ModelTensor[]>();

/**
 * The checkpoint's forward pass, with which an importance matrix is measured.
 *
 * @throws FaultError QD-2301 when no family knows the architecture, else what the family finds
 */
export function forwardOf(checkpoint: Checkpoint): Forward {
  return forwards.getOrInsertComputed(checkpoint, () => familyOf(checkpoint).forward(checkpoint));
}

/**
 * The tensors that `describeModel` lists, if the vocabulary is not here.
 *
 * @throws FaultError QD-2301 when no family knows the architecture, else what the family finds
 */
export function tensorsOf(checkpoint: Checkpoint): readonly ModelTensor[] {
  return tensorLists.getOrInsertComputed(checkpoint, () =>
    familyOf(checkpoint).tensors(checkpoint),
  );
}

export function isEncoderOnly({ architecture }: Pick<Model['shape'], 'architecture'>): boolean {
  return families.some((family) => family.architecture === architecture && family.isEncoderOnly);
}

/** The family that runs a GGUF's architecture; `facts` decide between several. */
export function familyNamed(architecture: string, facts?: GgufMetadata): ModelFamily | undefined {
  const named = families.filter(
    (family) => family.architecture === architecture && !family.isEncoderOnly,
  );
  return (
    named.find(({ claims }) => facts && claims?.(facts)) ?? named.find(({ claims }) => !claims)
  );
}

/** Undefined for a GGUF that quantd can quantize, but not run. */
export function familyOfGguf(model: Model): ModelFamily | undefined {
  return familyNamed(model.shape.architecture, new GgufMetadata(model));
}

export function findFamily({ config }: Pick<Checkpoint, 'config'>): ModelFamily | undefined {
  const { architectures } = config;
  const [name] = Array.isArray(architectures) ? architectures : [];
  return families.find(
    ({ classes, accepts }) => classes.includes(name) && (accepts?.(config) ?? true),
  );
}

/** Gives stored tensors the names and shapes that their family expects. @throws FaultError QD-2216 */
export function normalizeTensors(
  stored: Pick<Checkpoint, 'tensors' | 'unusable'>,
  config: Checkpoint['config'],
) {
  return normalize(stored, config, findFamily({ config })?.savedAs ?? {});
}

/** Models whose names suggest a supported family, by the stem of their class. */
const LOOKALIKES: ReadonlyMap<string, string> = new Map([
  ['DeepseekV32', 'DeepSeek V3.2, which differs from V3 and V4'],
]);

/** Hints for common classes that llama.cpp's converter does not know either. */
const CLASS_HINTS: readonly (readonly [RegExp, string])[] = [
  [
    /^MPNet/,
    'llama.cpp cannot run MPNet either: use sentence-transformers, or a BERT embedder such as all-MiniLM-L12-v2',
  ],
  [
    /^RobertaForMaskedLM$/,
    "llama.cpp cannot run RoBERTa with this head. To embed texts, load and save it with sentence-transformers: llama.cpp's converter knows the resulting class, RobertaModel",
  ],
];

/** @throws FaultError QD-2301 */
export function familyOf({ config }: Pick<Checkpoint, 'config'>): ModelFamily {
  const { architectures } = config;
  const architecture = Array.isArray(architectures) ? architectures[0] : undefined;
  const family = findFamily({ config });
  if (family !== undefined) return family;

  const known = [...new Set(knownClasses.map(classStem))].sort().join(', ');
  const lookalike = LOOKALIKES.get(classStem(String(architecture)));
  const advice = CLASS_HINTS.find(([pattern]) => pattern.test(String(architecture)))?.[1];
  throw new FaultError(modelFaults.unknownArchitecture, {
    file: 'config.json',
    key: 'architectures',
    remedies: advice === undefined ? undefined : [step(advice)],
    why:
      typeof architecture === 'string'
        ? `${quoted(architecture)}${lookalike ? ` is ${lookalike}` : ''}; supported: ${known}`
        : `it names none; supported: ${known}`,
  });
}
