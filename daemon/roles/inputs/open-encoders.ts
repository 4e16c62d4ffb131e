/**
 * Adds the vision and audio encoders to a described source, unless the request declines them.
 *
 *   DescribedSource + request ──▶ withEncoders ──▶ DescribedSource ──▶ mmprojOutputs
 */

import { noticeText } from '../../../proto/events/notices.ts';
import { exitCodes, FaultError, isOneOf } from '../../../proto/fault.ts';
import { findMmprojs, typeInName } from '../../../proto/published-names.ts';
import { MMPROJ_TYPES, type MmprojType } from '../../../proto/requests/mmproj-types.ts';
import type { ModelRequest } from '../../../proto/requests/requests.ts';
import { CONFIG_BYTES_MAX, parseJsonFile } from '../../core/checkpoint/config.ts';
import { checkpointFaults } from '../../core/checkpoint/faults.ts';
import { carriedMetadata, planCopy } from '../../core/gguf/copy-plan.ts';
import { byKey } from '../../core/gguf/split.ts';
import { tokenEmbedding } from '../../core/models/categories.ts';
import { imageProcessor } from '../../core/models/encoders/encoder-table.ts';
import { describeEncoders, hasEncoders } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import { modelFaults } from '../../core/models/faults.ts';
import { isOfEncoders } from '../../core/models/tensor-table.ts';
import { mmprojFile, planMmproj } from '../../core/plan/mmproj.ts';
import type { OutputPlan } from '../../core/plan/outputs.ts';
import type { Source } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { checkEncodersApplied } from './check-adapter.ts';
import type { DescribedSource, GivenMmproj } from './describe-source.ts';
import { leftOutText } from './describe-source.ts';
import { readGguf } from './inspect.ts';
import { fileIn, readSmall } from './read-file.ts';

/**
 * For `quantd mmproj` the encoders take the place of the model.
 * @throws FaultError if the request names encoders that cannot be converted; with `auto` that is a notice
 */
export async function withEncoders(
  described: DescribedSource,
  request: Exclude<ModelRequest, { readonly kind: 'imatrix' }>,
  source: Source,
  signal: AbortSignal,
): Promise<DescribedSource> {
  const added = await addEncoders(described, request, source, signal);
  const { mmproj } = request;
  const isDeclined = Array.isArray(mmproj) && mmproj.length === 0;
  if (source.merged !== undefined && !isDeclined) {
    const encoders = mmproj === true ? added.model : added.encoders?.model;
    await checkEncodersApplied(source.merged, encoders, request.kind, signal);
  }
  return added;
}

async function addEncoders(
  described: DescribedSource,
  request: Exclude<ModelRequest, { readonly kind: 'imatrix' }>,
  source: Source,
  signal: AbortSignal,
): Promise<DescribedSource> {
  const { mmproj = [] } = request;
  const { checkpoint } = described;
  if (request.kind === 'convert' && mmproj !== true && isTextOnly(described))
    return { ...described, notices: [...described.notices, CONVERTED_TEXT_ONLY] };
  const isWanted =
    mmproj === 'auto'
      ? checkpoint && hasEncoders(checkpoint)
      : mmproj === true || mmproj.length > 0;
  if (!isWanted) return described;
  try {
    const model = await readEncoders(described, request, source, signal);
    const outdated = described.model.leftOut.filter(isOfEncoders).map(leftOutText);
    const notices = described.notices.filter((notice) => !outdated.includes(noticeText(notice)));
    if (mmproj === true) return { ...described, model, whole: model, notices };
    const types = mmproj === 'auto' ? (['F16'] as const) : [...new Set(mmproj)];
    // The first type is the one that the printed commands load.
    const encoderBytes = planMmproj(model, '', types[0] ?? 'F16').layout.fileBytes;
    const withSize = { ...described.model, encoderBytes };
    return { ...described, model: withSize, encoders: { model, types }, notices };
  } catch (error) {
    if (mmproj !== 'auto' || !(error instanceof FaultError) || !isOneOf(error.kind, OF_THE_FILES)) {
      throw error;
    }
    const { what, file, key, tensor, why } = error.toMessage();
    const cause = error.kind === modelFaults.noEncoders ? [why] : [what, file, key, tensor, why];
    const text = `text only, since there will be no mmproj file: ${cause.filter(Boolean).join(': ')}`;
    return { ...described, notices: [...described.notices, text] };
  }
}

async function findNear({ name, model }: DescribedSource, { named, near, remote }: Source) {
  if (named === undefined || near === undefined || model.shape.architecture === 'clip')
    return { own: [], unsure: [] };
  return findMmprojs(named, name, { paths: await near.list(), isRepository: remote !== undefined });
}

/** For a command that cannot take the mmproj file of a GGUF with it. */
export async function noteLeftMmproj(
  described: DescribedSource,
  source: Source,
): Promise<string[]> {
  const [file] = (await findNear(described, source)).own;
  return file === undefined
    ? []
    : [`text only: for pictures and sound, also use ${file} of the source`];
}

/**
 * Adds the mmproj file that lies beside a GGUF. If that is damaged or may be another model's, a notice says so.
 * @throws FaultError if a hub does not send its header
 */
export async function withGivenMmproj(
  described: DescribedSource,
  source: Source,
  signal: AbortSignal,
): Promise<DescribedSource> {
  const { own, unsure } = await findNear(described, source);
  const [file] = own;
  const without = (why: string): DescribedSource => ({
    ...described,
    notices: [...described.notices, `text only, since there will be no mmproj file: ${why}`],
  });
  if (file === undefined && unsure.length === 0) return described;
  if (file === undefined) {
    const wanted = mmprojFile(described.name, 'F16');
    return without(`${unsure[0]} may belong to another model; if it does not, name it ${wanted}`);
  }
  try {
    const givenMmproj = await readGivenMmproj(described, source, file, signal);
    if (givenMmproj === undefined) return without(`${file} does not fit this model`);
    const model = { ...described.model, encoderBytes: givenMmproj.bytes };
    return { ...described, model, givenMmproj };
  } catch (error) {
    if (!(error instanceof FaultError) || error.kind.exit !== exitCodes.input) throw error;
    return without([file, error.kind.what, error.detail.why].filter(Boolean).join(': '));
  }
}

/** Undefined if it is no mmproj, or none of its tensors has the width of the model. */
async function readGivenMmproj(
  { name, model }: DescribedSource,
  source: Source,
  file: string,
  signal: AbortSignal,
): Promise<GivenMmproj | undefined> {
  assert(source.near !== undefined, 'the source has listed this file');
  const { bytes } = await source.near.include(file);
  const gguf = await readGguf(fileIn(source, file, bytes, signal), file);
  const { metadata, tensors } = gguf;
  const [width] = model.tensors.find((tensor) => tensor.name === tokenEmbedding)?.shape ?? [];
  const isMmproj = byKey(metadata).get('general.architecture')?.value === 'clip';
  if (!isMmproj || !tensors.some(({ shape }) => shape.includes(width ?? 0))) return undefined;
  const [largest] = tensors.toSorted((one, other) => other.bytes - one.bytes);
  const stated = typeInName(file) ?? largest?.type;
  const ftype = MMPROJ_TYPES.find((type) => type === stated) ?? 'F16';
  const found = tensors.map((tensor) => ({ file, tensor }));
  return {
    file,
    bytes,
    ftype,
    copy: planCopy(mmprojFile(name, ftype), carriedMetadata(gguf), found),
  };
}

const CONVERTED_TEXT_ONLY =
  'text only: for pictures and sound, also make a file with quantd mmproj';

/** Whether the model has vision or audio encoders that no output contains. */
export function isTextOnly({ model, encoders }: DescribedSource): boolean {
  return encoders === undefined && model.leftOut.some(isOfEncoders);
}

/** Errors in the config or tensors: they are the same on every machine, every time. */
const OF_THE_FILES = [checkpointFaults, modelFaults].flatMap(Object.values);

async function readEncoders(
  { checkpoint, called, card }: DescribedSource,
  { metadata }: ModelRequest,
  source: Source,
  signal: AbortSignal,
): Promise<Model> {
  if (checkpoint === undefined || called === undefined) {
    const why = 'vision and audio encoders need a checkpoint, but the model is a GGUF';
    throw new FaultError(modelFaults.noEncoders, { why, hint: "pass the model's checkpoint" });
  }
  const read = async (file: string) => {
    const bytes = await readSmall(source, file, CONFIG_BYTES_MAX, signal);
    return bytes && parseJsonFile(file, bytes);
  };
  const processor = imageProcessor(
    await read('preprocessor_config.json'),
    await read('processor_config.json'),
  );
  return describeEncoders(checkpoint, called.id, { from: called.from, card, metadata, processor });
}

/** The mmproj files beside the outputs of the model. */
export function mmprojOutputs({ encoders, name }: DescribedSource): OutputPlan[] {
  return (
    encoders?.types.map((type) => planMmproj(encoders.model, mmprojFile(name, type), type)) ?? []
  );
}

/** For a lockfile: the types that were made, an empty list if none were wanted, and never `auto`. */
export function madeEncoders(made: {
  readonly request: Exclude<ModelRequest, { readonly kind: 'imatrix' }>;
  readonly described: DescribedSource;
}): MmprojType[] | undefined {
  const { encoders } = made.described;
  return encoders || Array.isArray(made.request.mmproj) ? [...(encoders?.types ?? [])] : undefined;
}
