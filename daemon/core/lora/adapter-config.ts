/**
 * Reads adapter_config.json as PEFT or MLX-LM writes it, and refuses the methods that cannot be merged.
 *
 *   JSON ──▶ AdapterConfig  (read next: adapter-modules.ts)
 */

import { FaultError } from '../../../proto/fault.ts';
import { step } from '../../../proto/remedy.ts';
import type { SourceTensor } from '../checkpoint/checkpoint.ts';
import { ConfigReader, isJsonObject } from '../checkpoint/config.ts';
import type { Json, JsonObject } from '../checkpoint/json.ts';
import { ADAPTER_FILE } from '../checkpoint/unsupported.ts';
import { loraFaults, unsupported } from './faults.ts';
import { ModulePatterns } from './module-patterns.ts';

// Published adapters have up to 1,024.
const RANK_MAX = 16_384;
// The longest path on Linux.
const NAME_LENGTH_MAX = 4096;
const SCALE = { min: -1e30, max: 1e30 };

export class AdapterConfig {
  readonly format: 'peft' | 'mlx';
  readonly values: JsonObject;
  readonly #reader: ConfigReader;
  readonly #ranks: ModulePatterns;
  readonly #alphas: ModulePatterns;

  /** @throws FaultError QD-2227 with the setting that cannot be merged */
  constructor(values: JsonObject, weightsFile = '') {
    this.values = values;
    this.#reader = new ConfigReader(ADAPTER_FILE, values);
    const isMlx = ['lora_parameters', 'fine_tune_type'].some((key) => this.#reader.has(key));
    // On a Mac, Unsloth writes MLX-LM's weights with the keys of both programs.
    const isPeft = this.#reader.has('peft_type') && !weightsFile.endsWith('adapters.safetensors');
    this.format = isMlx && !isPeft ? 'mlx' : 'peft';
    if (this.format === 'peft') refuseVariants(values);
    else if (!['lora', 'dora', 'full'].includes(this.#mlxType)) {
      refuseSetting('fine_tune_type', 'only lora, dora and full are supported');
    }
    this.#ranks = new ModulePatterns(this.#reader, 'rank_pattern');
    this.#alphas = new ModulePatterns(this.#reader, 'alpha_pattern');
  }

  /** The base model as the trainer named it; empty if it did not. */
  get base(): string {
    const isOfMlx = this.format === 'mlx' && this.#reader.has('model');
    return this.#readName(isOfMlx ? 'model' : 'base_model_name_or_path');
  }

  get revisionKey(): string {
    const isOfUnsloth = this.format === 'mlx' && this.#reader.has('peft_type');
    return isOfUnsloth ? 'base_model_commit_hash' : 'revision';
  }

  get revision(): string {
    return this.#readName(this.revisionKey);
  }

  get isDora(): boolean {
    return this.format === 'mlx' ? this.#mlxType === 'dora' : this.#isSet('use_dora');
  }

  /** Recorded since PEFT 0.18.0. */
  get peftVersion(): string {
    return this.#readName('peft_version');
  }

  /** Whether a module is adapted in all layers or in none. */
  get coversAllLayers(): boolean {
    const { target_modules: targets, layers_to_transform, exclude_modules } = this.values;
    const isPlain = (name: Json): boolean => !/(?:^|\.)\d/.test(String(name));
    const names = [targets, this.values['target_parameters'] ?? []];
    return (
      names.every((list) => Array.isArray(list) && list.every(isPlain)) &&
      [layers_to_transform, exclude_modules].every((value) => value === undefined || value === null)
    );
  }

  /** @param rank of the factor, which must be the one that the config gives the module */
  scale(path: string, rank: number, factor: SourceTensor): number {
    if (rank < 1 || rank > RANK_MAX) {
      throw unsupported(factor, `its rank is ${rank}, the limit is ${RANK_MAX}`);
    }
    if (this.format === 'mlx') return this.#reader.object('lora_parameters').number('scale', SCALE);
    const stated = this.#ranks.find(path) ?? this.#reader.number('r');
    if (stated !== rank) {
      throw unsupported(factor, `its rank is ${rank}, but ${ADAPTER_FILE} says ${stated}`);
    }
    const alpha = this.#alphas.find(path) ?? this.#reader.number('lora_alpha');
    if (Math.abs(alpha) > SCALE.max) this.#reader.wrong('lora_alpha', `${alpha} is too large`);
    return alpha / (this.#isSet('use_rslora') ? Math.sqrt(rank) : rank);
  }

  /** Whether the module was trained as a copy, which is tied to no other. */
  isSavedCopy(path: string): boolean {
    const names = this.values['modules_to_save'];
    return Array.isArray(names) && names.some((name) => path.endsWith(String(name)));
  }

  /** Whether a tensor is among `target_parameters`; patterns then see its whole name. */
  isParameter(tensor: string): boolean {
    const names = this.values['target_parameters'];
    return Array.isArray(names) && names.some((name) => `.${tensor}`.endsWith(`.${name}`));
  }

  /** The rows that the trainable tokens of a module replace. */
  tokenRows(path: string): readonly number[] {
    const key = 'trainable_token_indices';
    const limits = { min: 0, max: 2 ** 31, lengthMax: 2 ** 20 };
    if (!isJsonObject(this.values[key])) return this.#reader.integers(key, limits);
    const byModule = this.#reader.object(key);
    const [name, other] = byModule.keys().filter((each) => path.endsWith(each));
    if (name !== undefined && other === undefined) return byModule.integers(name, limits);
    return this.#reader.wrong(key, `it must have exactly one list for ${path}`);
  }

  get #mlxType(): string {
    return this.#reader.string('fine_tune_type', { default: 'lora' });
  }

  #readName(key: string): string {
    const name = this.#reader.string(key, { default: '' });
    if (name.length <= NAME_LENGTH_MAX) return name;
    return this.#reader.wrong(
      key,
      `it has ${name.length} characters, the limit is ${NAME_LENGTH_MAX}`,
    );
  }

  #isSet(key: string): boolean {
    return this.#reader.boolean(key, { default: false });
  }
}

/** Settings of this form turn on a variant of LoRA. A later PEFT will have more of them. */
const VARIANT = /^use_|_config$|^(?:alora_invocation_tokens|layer_replication)$/;
/** The supported variants, and the settings that matter only before training. */
const HARMLESS = /^use_(?:dora|rslora)$|^(?:eva|loftq|corda|astra|lora_ga|megatron)_config$/;
/** Initializations that leave the base model as it is. */
const PLAIN_INITS: readonly Json[] = [true, false, null, 'gaussian', 'eva', 'orthogonal', 'mica'];

function refuseVariants(values: JsonObject): void {
  const { peft_type: type, init_lora_weights: init = true } = values;
  if (type !== 'LORA') refuseSetting('peft_type', `it is ${show(type)}, not "LORA"`);
  if (!PLAIN_INITS.includes(init)) {
    throw new FaultError(loraFaults.unsupported, {
      file: ADAPTER_FILE,
      key: 'init_lora_weights',
      why: `${show(init)} may have changed the base model before training`,
      remedies: [
        step(
          'save it as plain LoRA (path_initial_model_for_weight_conversion of peft), or merge it with merge_and_unload and pass that folder',
        ),
      ],
    });
  }
  for (const [key, value] of Object.entries(values)) {
    if (!VARIANT.test(key) || HARMLESS.test(key)) continue;
    if (['null', 'false', '[]'].includes(JSON.stringify(value))) continue;
    refuseSetting(key, 'this variant of LoRA is not supported');
  }
}

const show = (value: Json | undefined): string => JSON.stringify(value)?.slice(0, 60) ?? 'missing';

function refuseSetting(key: string, why: string): never {
  throw new FaultError(loraFaults.unsupported, { file: ADAPTER_FILE, key: key.slice(0, 60), why });
}
