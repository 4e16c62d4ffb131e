/**
 * Assigns every tensor of an adapter to rows of its base model.
 *
 *   base + adapter, headers only ──▶ planMerge ──▶ MergedTensor[]  (read next: merged-files.ts)
 *
 * The result is the model that the trainer ran. In particular, a tied head and its embedding become two tensors
 * if the adapter changes them differently.
 */

import type { SourceTensor, UnusableTensor } from '../checkpoint/checkpoint.ts';
import { restoreKernelShape } from '../checkpoint/normalize/mlx.ts';
import { saysTied } from '../models/infer-config.ts';
import type { AdapterConfig } from './adapter-config.ts';
import { groupTensors, type LoraModule, WRAPPERS } from './adapter-modules.ts';
import { type BaseModel, BaseTensors, type Target } from './base-tensors.ts';
import { expertUpdates, findMlxExperts, type MatrixUpdate } from './expert-factors.ts';
import { mismatch, missingTarget, unsupported } from './faults.ts';
import {
  countColumns,
  countElements,
  type MergedTensor,
  type Replacement,
  type Update,
  widenChanged,
} from './merged-tensor.ts';
import { normalizeName } from './tensor-names.ts';

const EMBEDDING = 'model.embed_tokens.weight';
const HEAD = 'lm_head.weight';
/** Tensors with a row for each token, of which an adapter may have more or fewer. */
const BY_TOKEN = /(?:embed_tokens\w*|lm_head)\.weight$/;
// A factor is held in memory as F32; those of the largest mixtures of experts have 2^25 elements at rank 16.
const FACTOR_ELEMENTS_MAX = 2 ** 28;

interface Draft extends MergedTensor {
  shape: readonly number[];
  saved?: SourceTensor | undefined;
  replacements: Replacement[];
  updates: Update[];
}

/**
 * @returns all tensors of the merged checkpoint, in the order of the base model
 * @throws FaultError QD-2227 or QD-2235 with the first tensor that cannot be applied
 */
export function planMerge(
  base: BaseModel,
  adapter: readonly UnusableTensor[],
  config: AdapterConfig,
): MergedTensor[] {
  const { saved, tokens, modules } = groupTensors(adapter, config);
  const merge = new Merge(base, config);
  for (const [name, tensor] of saved)
    merge.replace(name, config.format === 'mlx' ? restoreKernelShape(tensor) : tensor);
  merge.shareSaved();
  for (const [path, tensor] of tokens) merge.replaceTokens(path, tensor);
  for (const module of modules) merge.addModule(module);
  merge.shareChanges();
  if (config.coversAllLayers) checkLayers(modules, merge.base);
  return merge.finish();
}

class Merge {
  readonly base: BaseTensors;
  readonly #config: AdapterConfig;
  readonly #drafts = new Map<string, Draft>();
  /** Set if the base model uses its embedding as its head. */
  readonly #tied: { embedding: Draft; head: Draft; isStored: boolean } | undefined;

  constructor(model: BaseModel, config: AdapterConfig) {
    this.base = new BaseTensors(model);
    this.#config = config;
    for (const tensor of [...model.tensors.values(), ...model.unusable.values()]) {
      this.#addDraft(tensor.name, tensor);
    }
    const [embedding, head] = [EMBEDDING, HEAD].map((name) =>
      this.#drafts.get(this.base.find(name)?.name ?? ''),
    );
    if (embedding === undefined || (head !== undefined && !saysTied(model.config))) return;
    if (head === undefined)
      this.base.add(HEAD, { name: HEAD, firstRow: 0, shape: embedding.shape });
    const isStored = head !== undefined;
    this.#tied = { embedding, head: head ?? this.#addDraft(HEAD, embedding.base), isStored };
  }

  replace(name: string, tensor: SourceTensor): void {
    const isMlx = this.#config.format === 'mlx';
    const experts = isMlx
      ? findMlxExperts(name.replace(/\.weight$/, ''), tensor, this.base)
      : undefined;
    if (experts !== undefined) {
      const targets = experts.flat();
      if (targets[0]?.obstacle !== undefined) throw unsupported(tensor, targets[0].obstacle);
      checkShape(tensor, [targets.length, ...(targets[0]?.shape ?? [])]);
      for (const [at, target] of targets.entries()) this.#replaceRows(target, tensor, at);
      return;
    }
    if (isMlx && this.base.savedAs.hasShiftedMlxNorms && name.endsWith('norm.weight')) {
      throw unsupported(tensor, 'MLX may or may not have added 1 to this norm');
    }
    const target = this.#find(name, tensor);
    const draft = this.#draftOf(target, tensor);
    const [rows = 0] = tensor.shape;
    const isByToken = BY_TOKEN.test(this.base.keyOf(name));
    checkShape(tensor, isByToken ? target.shape.with(0, rows) : target.shape);
    if (!isByToken && countElements(target.shape) < countElements(draft.shape)) {
      this.#replaceRows(target, tensor, 0);
    } else if (draft.saved === undefined) this.#save(draft, tensor);
    else throw unsupported(tensor, `${draft.saved.name} is the same tensor`);
  }

  /** A tied table that PEFT has not trained as a copy is still both embedding and head. */
  shareSaved(): void {
    if (this.#tied === undefined) return;
    const { embedding, head } = this.#tied;
    const [from, to] = embedding.saved ? [embedding, head] : [head, embedding];
    if (from.saved && !to.saved && !this.#isCopy(from)) this.#save(to, from.saved);
  }

  replaceTokens(path: string, from: SourceTensor): void {
    const target = this.#find(`${path}.weight`, from);
    this.#checkEmbedding(path, from);
    const [rows = 0, columns = 0] = target.shape;
    const tokens = this.#config.tokenRows(path);
    checkShape(from, [tokens.length, columns]);
    if (new Set(tokens).size < tokens.length) throw unsupported(from, 'a token is listed twice');
    const { replacements } = this.#draftOf(target, from);
    for (const [fromRow, token] of tokens.entries()) {
      if (token >= rows) throw mismatch(from, `it has token ${token}, the base has ${rows} tokens`);
      replacements.push({ firstRow: target.firstRow + token, rows: 1, from, fromRow });
    }
  }

  addModule(module: LoraModule): void {
    const { a, b, bias, magnitudes, isEmbedding } = module;
    const large = [a, b].find(({ shape }) => countElements(shape) > FACTOR_ELEMENTS_MAX);
    if (large) throw unsupported(large, `it has more than ${FACTOR_ELEMENTS_MAX} elements`);
    const ofExperts = expertUpdates(module, this.#config, this.base);
    for (const update of ofExperts ?? []) this.#addUpdate(update);
    if (ofExperts !== undefined) return;

    const path = module.path.replace(WRAPPERS, '');
    const target = this.#find(`${path}.weight`, a);
    this.#checkEmbedding(path, a);
    const update = this.#plainUpdate(path, module, target);
    const [rows = 0, columns = 0] = target.shape;
    const of = isEmbedding && this.#config.format === 'peft' ? 'columns' : 'rows';
    if (magnitudes && countElements(magnitudes.shape) !== (of === 'rows' ? rows : columns)) {
      throw mismatch(magnitudes, `it does not have a value for each of the ${of}`);
    }
    this.#addUpdate(update, magnitudes && { tensor: magnitudes, of });
    if (bias === undefined) return;
    const biased = this.#find(`${path}.bias`, bias);
    checkShape(bias, biased.shape);
    const right = { tensor: bias, start: 0, step: 1, rankStep: 0 };
    const { updates } = this.#draftOf(biased, bias);
    updates.push({ firstRow: 0, rows: 1, rank: 1, scale: update.scale, right });
  }

  /** Trainable tokens are in a tied head too, and in MLX-LM so is the embedding's update. */
  shareChanges(): void {
    if (this.#tied === undefined) return;
    const { embedding, head } = this.#tied;
    if (this.#config.format === 'mlx') head.updates.push(...embedding.updates);
    const [first] = embedding.replacements;
    if (first === undefined || this.#isCopy(head)) return;
    if (head.replacements.length > 0 || head.updates.length > 0) {
      throw unsupported(first.from, 'the adapter also changes the head, which is tied to it');
    }
    head.replacements = embedding.replacements;
  }

  finish(): MergedTensor[] {
    for (const { updates } of this.#drafts.values()) checkDisjoint(updates);
    const tied = this.#tied;
    const changes = ({ saved, replacements, updates }: Draft): string =>
      JSON.stringify([saved, replacements, updates]);
    if (tied && !tied.isStored && changes(tied.head) === changes(tied.embedding)) {
      this.#drafts.delete(HEAD);
    }
    return widenChanged([...this.#drafts.values()]);
  }

  /** PEFT wraps the whole module, so its changes do not pass through a norm inside it. */
  #checkEmbedding(path: string, tensor: SourceTensor): void {
    const isNormalized =
      this.#config.format === 'peft' && this.base.rules.embedding === 'normalized';
    if (!isNormalized || this.base.keyOf(`${path}.weight`) !== this.base.keyOf(EMBEDDING)) return;
    const why =
      "it bypasses the norm of this model's embedding, so no merged table gives the trained model";
    const hint = 'train again with embed_tokens only in modules_to_save, or without it';
    throw unsupported(tensor, why, hint);
  }

  #plainUpdate(path: string, { a, b, isEmbedding }: LoraModule, target: Target): MatrixUpdate {
    const config = this.#config;
    if (isEmbedding && config.format === 'peft' && config.peftVersion === '') {
      if (this.base.rules.embedding === 'scaled') {
        throw unsupported(a, "PEFT before 0.18 may not have scaled it as Gemma's embedding is");
      }
    }
    const [rows = 0, ...rest] = target.shape;
    if (rest.length === 0 || rest.length === 2) throw mismatch(a, 'its target is not a matrix');
    const columns = countElements(rest);
    const [first, second] = isEmbedding ? [a, b] : [b, a];
    // PEFT's factors of an embedding and MLX-LM's of a linear layer are stored transposed.
    const isTransposed = isEmbedding === (config.format === 'peft');
    const rank = first.shape[isTransposed ? 0 : 1] ?? 0;
    checkShape(first, isTransposed ? [rank, rows] : [rows, rank, ...rest.slice(1).fill(1)]);
    checkShape(second, isTransposed ? [columns, rank] : [rank, ...rest]);
    const byRank = (size: number) => ({ start: 0, step: 1, rankStep: size });
    const byEntry = { start: 0, step: rank, rankStep: 1 };
    return {
      matrix: [target],
      rank,
      scale: config.scale(config.isParameter(`${path}.weight`) ? `${path}.weight` : path, rank, a),
      left: { tensor: first, ...(isTransposed ? byRank(rows) : byEntry) },
      right: { tensor: second, ...(isTransposed ? byEntry : byRank(columns)) },
    };
  }

  #addUpdate({ matrix, left, ...update }: MatrixUpdate, magnitudes?: Update['magnitudes']): void {
    let { start } = left;
    const [, ...rest] = matrix[0]?.shape ?? [];
    for (const target of matrix) {
      const [rows = 0, ...own] = target.shape;
      if (`${own}` !== `${rest}`) throw mismatch(left.tensor, 'gate and up have different shapes');
      const { updates } = this.#draftOf(target, left.tensor);
      const { firstRow } = target;
      updates.push({ ...update, firstRow, rows, left: { ...left, start }, magnitudes });
      start += rows * left.step;
    }
  }

  /** @param index of the matrix in `from` */
  #replaceRows(target: Target, from: SourceTensor, index: number): void {
    const { firstRow, shape } = target;
    const rows = countElements(shape) / countColumns(shape);
    this.#draftOf(target, from).replacements.push({ firstRow, rows, from, fromRow: index * rows });
  }

  #save(draft: Draft, tensor: SourceTensor): void {
    const isByToken = BY_TOKEN.test(this.base.keyOf(draft.name));
    // MLX may have saved the kernels of the base model, with another order of axes.
    draft.saved = isByToken ? tensor : { ...tensor, shape: draft.shape };
    if (!isByToken) return;
    draft.shape = tensor.shape;
    this.base.add(draft.name, { name: draft.name, firstRow: 0, shape: tensor.shape });
  }

  #isCopy({ saved }: Draft): boolean {
    return (
      saved !== undefined &&
      this.#config.isSavedCopy(normalizeName(saved.name).replace(/\.weight$/, ''))
    );
  }

  #find(name: string, tensor: SourceTensor): Target {
    const target = this.base.find(name);
    if (target === undefined) throw missingTarget(tensor, name);
    if (target.obstacle !== undefined) throw unsupported(tensor, target.obstacle);
    return target;
  }

  #draftOf({ name, obstacle }: Target, tensor: SourceTensor): Draft {
    const draft = obstacle === undefined ? this.#drafts.get(name) : undefined;
    if (draft === undefined) throw unsupported(tensor, obstacle ?? `${name} is not stored`);
    return draft;
  }

  #addDraft(name: string, base: UnusableTensor): Draft {
    const draft = {
      name,
      dtype: base.dtype,
      shape: base.shape,
      base,
      replacements: [],
      updates: [],
    };
    this.#drafts.set(name, draft);
    return draft;
  }
}

function checkShape(tensor: SourceTensor, shape: readonly number[]): void {
  if (`${tensor.shape}` === `${shape}`) return;
  throw mismatch(tensor, `its shape is [${tensor.shape}], the base model needs [${shape}]`);
}

function checkDisjoint(updates: Update[]): void {
  updates.sort((a, b) => a.firstRow - b.firstRow);
  for (const [at, { firstRow, right }] of updates.entries()) {
    const before = updates[at - 1];
    if (before === undefined || before.firstRow + before.rows <= firstRow) continue;
    throw unsupported(right.tensor, `${before.right.tensor.name} changes the same rows`);
  }
}

const IN_LAYER = /^layers\.(\d+)\.(.*)$/;

/** An adapter for a model with the same widths and fewer layers fits every shape. */
function checkLayers(modules: readonly LoraModule[], base: BaseTensors): void {
  const adapted = modules.flatMap(({ path, a }) => {
    const [, layer, name = ''] = IN_LAYER.exec(base.keyOf(`${path}.weight`)) ?? [];
    return layer === undefined ? [] : [{ layer, name, a }];
  });
  const layers = new Set(adapted.map(({ layer }) => layer));
  // Gemma's checkpoints have keys and values for layers that share those of earlier ones.
  const always = adapted.filter(({ name }) => !/\.[kv]_proj\./.test(name));
  const factors = new Map(always.map(({ name, a }) => [name, a]));
  for (const key of base.keys()) {
    const [, layer = '', name = ''] = IN_LAYER.exec(key) ?? [];
    const factor = layers.has(layer) ? undefined : factors.get(name);
    if (factor === undefined) continue;
    throw mismatch(
      factor,
      `the base model has a layer ${layer}, for which the adapter has nothing`,
    );
  }
}
