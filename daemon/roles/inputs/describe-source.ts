/**
 * Reads the model in a checkpoint or GGUF, and names its outputs.
 *
 *   Source + ModelRequest ──▶ describeSource ──▶ DescribedSource  (read next: core/plan/outputs.ts)
 */

import { defects } from '../../../proto/defects.ts';
import { shellWord } from '../../../proto/encoding/escape.ts';
import type { Notice } from '../../../proto/events/notices.ts';
import { detail, isDefect } from '../../../proto/events/notices.ts';
import { FaultError, reasonOf } from '../../../proto/fault.ts';
import { hintOf, type Remedy, remedies, step } from '../../../proto/remedy.ts';
import type { MmprojType } from '../../../proto/requests/mmproj-types.ts';
import type { CalledModel, ModelRequest } from '../../../proto/requests/requests.ts';
import { checkHeader } from '../../core/advice/check-header.ts';
import { findKeyDefects } from '../../core/advice/embedder-defects.ts';
import { listEmbedderLimits } from '../../core/advice/embedder-limits.ts';
import type { Checkpoint, SourceFile } from '../../core/checkpoint/checkpoint.ts';
import { ConfigReader, parseTextFile } from '../../core/checkpoint/config.ts';
import { checkpointFaults } from '../../core/checkpoint/faults.ts';
import { hasOnlyGgufs, offerSources } from '../../core/checkpoint/gguf-folder.ts';
import type { StoredTensor } from '../../core/checkpoint/zero-run.ts';
import type { CopiedFile } from '../../core/gguf/copy-plan.ts';
import type { KeyValue } from '../../core/gguf/metadata.ts';
import { loraFaults, notAnAdapter } from '../../core/lora/faults.ts';
import { inheritCard } from '../../core/lora/inherit-card.ts';
import { TrainerFolder } from '../../core/lora/trainer-folder.ts';
import { describeModel, forwardOf } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { modelFaults, unimplementedConfig } from '../../core/models/faults.ts';
import { type ChannelGroup, channelGroupsOf } from '../../core/models/forward/channel-groups.ts';
import { isLastVisit } from '../../core/models/forward/visits.ts';
import { dropMtp, mtpLayerNumbers } from '../../core/models/from-gguf/drop-mtp.ts';
import {
  ggufCheckpoint,
  ropeTensorsOf,
  whyNotMeasured,
} from '../../core/models/from-gguf/gguf-checkpoint.ts';
import { describeGguf, fileStem } from '../../core/models/from-gguf/gguf-model.ts';
import {
  checkExpertsStacked,
  checkPreTokenizer,
  withPreTokenizer,
} from '../../core/models/from-gguf/older-forms.ts';
import { markUnappliedKey } from '../../core/models/from-gguf/unapplied-keys.ts';
import { withAliases } from '../../core/models/fused-tensors.ts';
import { ggufModelFaults } from '../../core/models/gguf-faults.ts';
import { textConfig } from '../../core/models/kit/hparams.ts';
import { checkRotaryFactors } from '../../core/models/kit/rope-config.ts';
import { withChatTemplate } from '../../core/models/metadata/given-template.ts';
import { fileStemOf, findName, type ModelName } from '../../core/models/metadata/model-name.ts';
import { checkVocabulary } from '../../core/models/vocabulary/check-vocabulary.ts';
import { TEMPLATE_NOTICE } from '../../core/models/vocabulary/tekken.ts';
import { parseKeyOverride } from '../../core/plan/key-overrides.ts';
import { cardHead, isPublic, withoutPlaces } from '../../core/release/card/source-card.ts';
import type { Source } from '../../ports/index.ts';
import { runFaults } from '../shared/faults.ts';
import type { Progress } from '../shared/progress.ts';
import { checkTextApplied, noteMissingTokens } from './check-adapter.ts';
import { checkArrived, storedInCheckpoint, storedInGguf, zerosNotice } from './check-arrived.ts';
import { markBidirectionalGguf } from './correct-embedder.ts';
import { correctModel, isCausal } from './correct-model.ts';
import type { CalibrationPorts } from './open-calibration.ts';
import { openCheckpoint } from './open-checkpoint.ts';
import { listGgufFolder, openGguf } from './open-gguf.ts';
import { pruneModel } from './prune-model.ts';
import { readSmall } from './read-file.ts';

export interface DescribedSource {
  /** The model that the outputs contain. */
  readonly model: Model;
  /** The same, including pruned layers: calibration needs them. It never runs a dropped MTP layer. */
  readonly whole: Model;
  /** Set if mmproj files of these types are made beside the outputs. */
  readonly encoders?: { readonly model: Model; readonly types: readonly MmprojType[] };
  /** Set if the source is a GGUF whose mmproj file is copied beside the outputs. */
  readonly givenMmproj?: GivenMmproj;
  /** Undefined if the source is a GGUF. */
  readonly checkpoint?: Checkpoint;
  /**
   * The checkpoint to calibrate on; for a GGUF, the one that its metadata describes. Called only for
   * calibration. Undefined if the source cannot be calibrated.
   */
  readonly measured?: () => Checkpoint;
  /** The prefix of the outputs' names. */
  readonly name: string;
  /** The model's name and where it comes from; undefined if the source is a GGUF. */
  readonly called?: CalledModel;
  /** The front matter of the source's model card, as far as it may be published. */
  readonly card?: unknown;
  /** Every file with tensors. */
  readonly files: readonly SourceFile[];
  readonly notices: readonly Notice[];
}

/** A file of the source's folder or repository. */
export interface GivenMmproj extends SourceFile {
  readonly ftype: MmprojType;
  readonly copy: CopiedFile;
}

/** The model with all tensors that its run reads: those of the vision and audio encoders have names of their own. */
export function modelRead({ model, encoders }: Pick<DescribedSource, 'model' | 'encoders'>): Model {
  return { ...model, tensors: [...model.tensors, ...(encoders?.model.tensors ?? [])] };
}

/** The channels that can be scaled; none of a source that cannot be calibrated. */
export function channelsOf({ measured, whole }: DescribedSource): ChannelGroup[] {
  const tensors = whole.tensors.map(({ name }) => name);
  if (measured === undefined) return [];
  const forward = forwardOf(measured());
  // The last visit of a looped layer uses its weights in every way that the others do.
  const layers = forward.layers.filter((_, index) => isLastVisit(forward.layers, index));
  return channelGroupsOf({ ...forward, layers }, tensors);
}

type Found = Omit<DescribedSource, 'whole'> & {
  readonly stored: readonly StoredTensor[];
};

export interface DescribePorts extends Pick<CalibrationPorts, 'openTemplate'> {
  readonly parseYaml: (text: string) => Promise<unknown>;
  /** Whether to skip or sample the checks that read weights. */
  readonly skipsWeights?: boolean;
  /** Reports progress when a hub must send some weights for the description. */
  readonly progress?: Pick<Progress, 'begin' | 'add'>;
}

/** The fault for a folder of GGUFs, whose remedies are the sources that it points to. */
export async function offerFolderSources(
  source: Source,
  name: string,
  ports: DescribePorts,
  signal: AbortSignal,
): Promise<FaultError> {
  const { head } = await readCard(source, ports, signal);
  return offerSources(await listGgufFolder(source, name), head);
}

/** @throws FaultError if the source, the name or the requested layers are wrong */
export async function describeSource(
  source: Source,
  request: ModelRequest,
  ports: DescribePorts,
  signal: AbortSignal,
): Promise<DescribedSource> {
  const { merged } = source;
  const found =
    source.named === undefined
      ? await describeDirectory(source, request, ports, signal).catch(async (error: unknown) => {
          const folder = await listGgufFolder(source, request.source);
          if (!hasOnlyGgufs(error, folder)) throw withConversionHint(error, source, request);
          throw await offerFolderSources(source, request.source, ports, signal);
        })
      : await describeFile(source, source.named, request, signal);
  if (request.base !== undefined && merged === undefined) {
    const hint =
      'leave out --base, or pass the folder that has adapter_config.json and its weights';
    throw notAnAdapter({ hint, remedies: [step('leave the base model empty'), remedies.model] });
  }
  const { whole, layers, notices: ofMtp } = selectLayers(found.model, request);
  const compat = request.kind === 'quantize' ? request.compat : undefined;
  const { model: pruned, notices: ofPruning } = pruneModel(whole, layers, compat);
  const model = { ...pruned, tensors: withAliases(pruned.tensors) };
  // Files on a hub are compared with their digests instead.
  const weights = merged?.base ?? source;
  const inFiles = merged ? storedInCheckpoint(merged.baseTensors) : found.stored;
  const isChecked = weights.remote === undefined && !ports.skipsWeights;
  const zero = isChecked ? await checkArrived(weights, inFiles, signal) : [];
  const fileNames = found.checkpoint ? (await source.list()).map(({ file }) => file) : [];
  const notices = [
    ...(source.notices ?? []),
    ...(merged
      ? [`merging the adapter into ${merged.baseName}`, ...(await noteMissingTokens(merged, model))]
      : new TrainerFolder(request.source, await source.list()).noteUnappliedAdapter()),
    ...found.notices,
    ...(merged ? await checkTextApplied(merged, found.model, signal) : []),
    ...ofMtp,
    ...findKeyDefects(model),
    ...checkHeader(model, request, fileNames, ports.openTemplate),
    ...listEmbedderLimits(model, found.checkpoint),
    ...checkVocabulary(model, found.checkpoint === undefined ? 'gguf' : 'checkpoint'),
    ...(zero.length === 0 ? [] : [zerosNotice(zero)]),
    ...ofPruning,
  ];
  const { stored, ...described } = found;
  return { ...described, model, whole, notices };
}

/** Drops the MTP layers if the request asks for that in either way, and returns the layers still to be pruned. */
function selectLayers(
  model: Model,
  request: ModelRequest,
): { whole: Model; layers: readonly number[]; notices: readonly Notice[] } {
  if (request.kind !== 'quantize') return { whole: model, layers: [], notices: [] };
  const { pruneLayers: layers, noMtp } = request;
  const unchanged = { whole: model, layers, notices: [] };
  const mtp = mtpLayerNumbers(model);
  const isPruned = mtp.length > 0 && mtp.every((layer) => layers.includes(layer));
  if (!noMtp && !isPruned) return unchanged;
  const whole = dropMtp(model);
  if (whole === undefined) {
    return {
      ...unchanged,
      notices: noMtp ? ['--no-mtp has no effect: there is no MTP layer to leave out'] : [],
    };
  }
  return { whole, layers: layers.filter((layer) => !mtp.includes(layer)), notices: [] };
}

async function describeDirectory(
  source: Source,
  request: ModelRequest,
  ports: DescribePorts,
  signal: AbortSignal,
): Promise<Found> {
  const progress = source.remote === undefined ? undefined : ports.progress;
  const { checkpoint, stored, notices } = await openCheckpoint(source, signal, {
    isSampled: ports.skipsWeights || (request.kind === 'quantize' && request.dryRun),
    onBegin: (bytes) => progress?.begin('fetch', bytes),
    onBytes: (bytes) => progress?.add(bytes),
  });
  checkRotaryFactors(new ConfigReader('config.json', textConfig(checkpoint.config)));
  const card = await readSourceHead(source, ports, signal);
  const { id, from, stem, isGuess } = nameOf(source, request, checkpoint, card.head);
  const called = { id, from };
  const described = describeModel(checkpoint, id, {
    from,
    card: card.head,
    metadata: request.metadata,
    preTokenizer: statedPreTokenizer(request),
  });
  // The end tokens follow from the template.
  const templated = withChatTemplate(described, givenTemplate(request));
  const known = { name: id, card: card.head, isAdapter: source.merged !== undefined };
  const corrected = correctModel(templated, checkpoint, known, ports);
  const { model } = corrected;
  const { files } = checkpoint;
  const found = source.remote?.notices ?? [];
  const guess = `the model has no name of its own: using ${id} (set one with --name)`;
  const unnamed = isGuess === true && request.kind !== 'imatrix' ? [guess] : [];
  const leftOut = model.leftOut.map(leftOutText).map(detail);
  const ofFiles = [...found, ...notices.filter(isNotOverridden(request)), ...card.notices];
  return {
    model,
    checkpoint,
    measured: isCausal(model) ? () => checkpoint : undefined,
    name: stem,
    called,
    card: card.head,
    files,
    notices: [...ofFiles, ...unnamed, ...corrected.notices, ...leftOut],
    stored: storedInCheckpoint(stored),
  };
}

/** Gives the fault of an unsupported model the command that converts this source. */
function withConversionHint(
  error: unknown,
  { remote, merged }: Source,
  { source }: ModelRequest,
): unknown {
  if (!(error instanceof FaultError) || error.detail.remedies !== undefined) return error;
  const hasOneQueryMatrix =
    error.kind === unimplementedConfig && error.detail.key === 'q_lora_rank';
  if (error.kind !== modelFaults.unknownArchitecture && !hasOneQueryMatrix) return error;
  if (merged) {
    const hint = hintOf(loraFaults.unsupported);
    return new FaultError(error.kind, { ...error.detail, hint, remedies: [remedies.model] });
  }
  const model = remote?.repository ?? source.replace(/\/[^/]+\.(?:safetensors|bin)$/, '');
  const gguf = shellWord(`${fileStemOf(model.replace(/^.*\//, '')) ?? 'model'}-BF16.gguf`);
  const command = `python convert_hf_to_gguf.py ${remote ? '--remote ' : ''}${shellWord(model)} --outtype bf16 --outfile ${gguf}`;
  const hint =
    'quantize and release work from its GGUF, and with --imatrix FILE from llama-imatrix so do --best, --size and --fits; calibration, scores and --refine do not. ' +
    `If llama.cpp supports the model, convert it: ${command}`;
  const ways: Remedy[] = [
    step('a quick file can still be made from its BF16 or F16 GGUF: paste the address of one'),
    { kind: 'command', purpose: 'if llama.cpp supports the model, convert it', line: command },
  ];
  return new FaultError(error.kind, { ...error.detail, hint, remedies: ways });
}

function hintForHubFile(repository: string, file: string): string {
  const slash = file.lastIndexOf('/');
  if (slash < 0) return `give its repository: ${repository}`;
  return `give its folder: ${shellWord(`${repository}/${file.slice(0, slash)}`)}`;
}

/** A GGUF of any architecture; a requested name does not change its metadata. */
async function describeFile(
  source: Source,
  named: string,
  request: ModelRequest,
  signal: AbortSignal,
): Promise<Found> {
  if (request.kind === 'convert') throw new FaultError(ggufModelFaults.conversion, { file: named });
  if (request.metadata !== undefined) {
    throw new FaultError(ggufModelFaults.metadata, { file: named });
  }
  if (named.endsWith('.safetensors')) {
    throw new FaultError(checkpointFaults.fileOfHub, {
      file: named,
      ...(source.remote && { hint: hintForHubFile(source.remote.repository, named) }),
    });
  }
  const parts = await openGguf(source, named, signal);
  const isAdapter = parts[0]?.gguf.metadata.some(
    ({ key, value }) => key === 'general.type' && value.value === 'adapter',
  );
  if (isAdapter) {
    throw new FaultError(ggufModelFaults.noModel, {
      file: named,
      why: 'it is a LoRA adapter in GGUF form (general.type is adapter)',
      remedies: [step('pass the folder from which it was made, which has adapter_config.json')],
    });
  }
  const templated = withChatTemplate(describeGguf(parts), givenTemplate(request));
  const stated = withPreTokenizer(templated, statedPreTokenizer(request));
  const whole = markUnappliedKey(markBidirectionalGguf(stated));
  const isAsked = request.kind === 'quantize' && request.compat !== undefined;
  checkExpertsStacked(whole);
  if (!isAsked) checkPreTokenizer(whole);
  const hidden = isAsked ? [] : whole.general.filter(hasPath);
  const model = { ...whole, general: whole.general.filter((entry) => !hidden.includes(entry)) };
  const files = parts.map(({ file, gguf }) => ({ file, bytes: gguf.fileBytes }));
  const name = request.name === undefined ? fileStem(model) : stemOf(request.name);
  const isRunnable = whyNotMeasured(model) === undefined;
  const measured = isRunnable ? await checkpointOfGguf(model, files, source, signal) : undefined;
  const stored = storedInGguf(parts);
  const keys = hidden.map(({ key }) => key).join(', ');
  const notices = keys === '' ? [] : [`${named} contains local paths, which are left out: ${keys}`];
  return { model, ...(measured && { measured }), name, files, notices, stored };
}

/** Whether metadata written by the publisher or the quantizing program contains a local path. */
function hasPath({ key, value }: KeyValue): boolean {
  if (!/^(?:general|quantize)\./.test(key)) return false;
  const texts: readonly unknown[] = value.type === 'array' ? [...value.value] : [value.value];
  return texts.some((text) => typeof text === 'string' && !isPublic(text));
}

// Twice the number of RoPE pairs in the widest known heads.
const FACTORS_MAX = 1024;

/** @param model of a known family */
export async function checkpointOfGguf(
  model: Model,
  files: readonly SourceFile[],
  source: Source,
  signal: AbortSignal,
): Promise<() => Checkpoint> {
  const [factors] = ropeTensorsOf(model);
  const stored = model.tensors.find(({ name }) => name === factors)?.source;
  const [range] = stored?.kind === 'gguf' && stored.dtype === 'F32' ? stored.parts : [];
  if (range === undefined || range.bytes > 4 * FACTORS_MAX)
    return () => ggufCheckpoint(model, files, undefined);
  const bytes = new Uint8Array(range.bytes);
  await source.read(range.file, range.offset, bytes, signal);
  return () => ggufCheckpoint(model, files, new Float32Array(bytes.buffer));
}

function givenTemplate(request: ModelRequest): string | undefined {
  return request.kind === 'quantize' ? request.chatTemplate : undefined;
}

/** The pre-tokenizer that the user names if this version does not recognize it. */
function statedPreTokenizer(request: ModelRequest): string | undefined {
  if (request.kind !== 'quantize') return undefined;
  const stated = request.overrideKv
    .map(parseKeyOverride)
    .findLast(({ key }) => key === 'tokenizer.ggml.pre');
  return stated?.value.type === 'string' ? stated.value.value : undefined;
}

/** A user who names the pre-tokenizer has corrected a wrong one, and one who gives a template a missing one. */
function isNotOverridden(request: ModelRequest): (notice: Notice) => boolean {
  const isStated = statedPreTokenizer(request) !== undefined;
  return (notice) =>
    notice === TEMPLATE_NOTICE
      ? givenTemplate(request) === undefined
      : !(isStated && isDefect(notice) && notice.kind === defects.otherPreTokenizer);
}

/** A release that is reproduced keeps its name, wherever its source is now. */
function nameOf(
  source: Source,
  request: ModelRequest,
  { config }: Checkpoint,
  card: unknown,
): ModelName {
  const { name, called } = request;
  if (called !== undefined) return { ...called, stem: stemOf(name ?? called.id) };
  const repository = repositoryOf(source.merged?.adapter ?? source);
  const { folder, parent } = source.place ?? {};
  const found = findName({
    typed: name,
    repository,
    card,
    folder,
    parent,
    config: source.merged ? {} : config,
  });
  if (found !== undefined) return found;
  throw new FaultError(runFaults.modelName, { why: JSON.stringify(name) });
}

/** The repository on a hub, or in its cache on this machine. */
export function repositoryOf({ remote, place }: Source): string | undefined {
  return remote?.repository ?? place?.repository;
}

function stemOf(name: string): string {
  const stem = fileStemOf(name);
  if (stem === undefined) throw new FaultError(runFaults.modelName, { why: JSON.stringify(name) });
  return stem;
}

const CARD = 'README.md';
// Cards with embedded images reach a few hundred kilobytes.
const CARD_BYTES_MAX = 4_000_000;

/** An adapter inherits from the card of its base model. */
async function readSourceHead(source: Source, ports: DescribePorts, signal: AbortSignal) {
  if (source.merged === undefined) return await readCard(source, ports, signal);
  const { base, adapter } = source.merged;
  const own = await readCard(adapter, ports, signal);
  const inherited = await readCard(base, ports, signal);
  return { head: inheritCard(own.head, inherited.head), notices: own.notices };
}

/** The model card's front matter. If it is broken, the run continues without it. */
async function readCard(
  source: Source,
  { parseYaml }: DescribePorts,
  signal: AbortSignal,
): Promise<{ readonly head: unknown; readonly notices: readonly Notice[] }> {
  const bytes = await readSmall(source, CARD, CARD_BYTES_MAX, signal);
  if (bytes === undefined) return { head: undefined, notices: [] };
  try {
    const text = cardHead(parseTextFile(CARD, bytes));
    const { head, keys } = withoutPlaces(text === undefined ? undefined : await parseYaml(text));
    const left = `${CARD} contains local paths, which are left out: ${keys.join(', ')}`;
    return { head, notices: keys.length === 0 ? [] : [left] };
  } catch (error) {
    const why = reasonOf(error).split('\n')[0]?.replace(/:$/, '');
    const text = `the metadata of ${CARD} cannot be read, so its licence and tags are left out: ${why}`;
    return { head: undefined, notices: [text] };
  }
}

export function leftOutText({ count, reason }: Model['leftOut'][number]): string {
  return `${count} ${count === 1 ? 'tensor' : 'tensors'} left out: ${reason}`;
}
