/**
 * Builds the pure part of a lockfile, from a run whose outputs are sealed.
 *
 *   model + request + calibration + digests ──▶ pureLockOf ──▶ PureLock   (proto/formats/lockfile.ts)
 */

import type { EventOf } from '../../../proto/events/events.ts';
import { lockedOptions, type ReleaseOptions } from '../../../proto/formats/locked-options.ts';
import {
  type CardMeasurements,
  LOCK_SCHEMA,
  type LockedCalibration,
  type LockedOutput,
  type LockFile,
  type PureLock,
} from '../../../proto/formats/lockfile.ts';
import type {
  CalibrationRequest,
  CalledModel,
  QuantizeRequest,
} from '../../../proto/requests/requests.ts';
import type { Digests, SelfTests } from '../../../proto/self-tests.ts';
import type { Checkpoint } from '../checkpoint/checkpoint.ts';
import { CONTRACT, digestFields, type Sha256 } from '../ids/unit-id.ts';
import { SCALED } from '../importance/channel-scales.ts';
import { REFINED, REFINING } from '../importance/gram.ts';
import { MERGE_VERSION } from '../lora/merged-files.ts';
import { forwardOf } from '../models/families.ts';
import type { Model } from '../models/family.ts';
import { headOptionsOf, measuredModel } from '../models/forward/measured-model.ts';
import { elementsOf } from '../models/metadata/size-label.ts';
import { sourceType } from '../models/row-groups.ts';
import { digestOver, digestsOf, usedOperations } from '../plan/used-kernels.ts';
import { isImproved } from '../recipe/steps.ts';

/** The program whose types and blocks quantd matches. */
export const RULES = 'llama.cpp v0.9.0';

interface LockFacts {
  readonly version: string;
  readonly selfTests: SelfTests;
  readonly model: Model;
  readonly reference?: PureLock['model']['reference'];
  /** What was measured, where anything was. */
  readonly checkpoint: Checkpoint | undefined;
  readonly options: ReleaseOptions;
  readonly source: PureLock['source'];
  readonly base?: PureLock['base'];
  readonly calibration?: LockedCalibration | undefined;
  readonly imatrix?: PureLock['imatrix'];
  readonly moments?: PureLock['moments'];
  readonly probed?: PureLock['probed'];
  readonly measured?: PureLock['measured'];
  readonly outputs: readonly LockedOutput[];
  /** Keys that have rebuilt it. */
  readonly rebuilt: number;
  readonly sha256: Sha256;
}

// Files that the vocabulary and the chat template are read from.
const TOKENIZER_FILES =
  /^(tokenizer-compat\/)?(tokenizer.*\.json|(added_tokens|vocab|tekken)\.json|merges\.txt|chat_template\.(jinja|json)|additional_chat_templates\/[^/]+\.jinja|special_tokens_map\.json|(tokenizer|tiktoken)\.model)$/;

export function pureLockOf(facts: LockFacts): Omit<PureLock, 'files'> {
  const { model, reference, source, base, calibration, imatrix } = facts;
  const files = [...source.files, ...(base?.files ?? [])];
  const tokenizer = files.filter(({ file }) => TOKENIZER_FILES.test(file));
  const fields = tokenizer.flatMap(({ file, sha256 }) => [file, sha256]);
  return {
    schema: LOCK_SCHEMA,
    quantd: facts.version,
    contracts: contractsOf(facts),
    model: {
      name: facts.options.name,
      architecture: model.shape.architecture,
      tensors: model.tensors.length,
      elements: model.tensors.reduce((sum, { shape }) => sum + elementsOf(shape), 0),
      ...(reference && { reference }),
    },
    source,
    ...(base && { base }),
    ...(tokenizer.length === 0
      ? {}
      : { tokenizer: digestFields(facts.sha256, ['tokenizer', ...fields]).toHex() }),
    options: facts.options,
    calibration,
    imatrix,
    moments: facts.moments,
    probed: facts.probed,
    measured: facts.measured,
    ...(facts.rebuilt === 0 ? {} : { rebuilt: facts.rebuilt }),
    outputs: [...facts.outputs],
  };
}

/** The contracts that the release depends on, with only the kernels that it used. */
function contractsOf(facts: LockFacts): PureLock['contracts'] {
  const { selfTests, model, outputs, sha256 } = facts;
  const made = outputs.flatMap(({ tensors }) => tensors.map(([, type]) => type));
  const isRefined =
    facts.moments !== undefined ||
    !!facts.options.recipe?.plain.output.some(({ refine }) => refine);
  const types = digestsOf(selfTests.types, [
    ...model.tensors.map(sourceType),
    ...made,
    ...(isRefined ? [REFINED] : []),
    ...(hasImprovedOutputs(facts.options) ? [SCALED] : []),
  ]);
  const operations = digestsOf(selfTests.operations, measuringOperations(facts));
  const over = (digests: Digests): string => digestOver(sha256, digests).toHex();
  return {
    rules: RULES,
    quantizers: over(types),
    types,
    ...(facts.base && { merging: MERGE_VERSION }),
    refining: isRefined ? REFINING : undefined,
    measuring: { name: CONTRACT, selfTest: over(operations), operations },
  };
}

/** Whether any output of a release is searched for, scaled or refined. */
export function hasImprovedOutputs({ refine, types, recipe }: ReleaseOptions): boolean {
  const isRefined = refine === true || types.some((type) => /_R$/i.test(type));
  return isRefined || (recipe?.plain.output ?? []).some(isImproved);
}

function measuringOperations({ calibration, checkpoint }: LockFacts): Iterable<string> {
  if (calibration === undefined || checkpoint === undefined) return [];
  const forward = forwardOf(checkpoint);
  const head = headOptionsOf(calibration.options, forward);
  const measured = measuredModel(forward, calibration.chunkTokens, head);
  return usedOperations(forward, measured.layers);
}

/** What was asked for, without paths; the name as it was found, and by whom it was given. */
export function requestedOptionsOf(
  request: QuantizeRequest,
  { name, called }: { readonly name: string; readonly called?: CalledModel | undefined },
): ReleaseOptions {
  const {
    kind,
    source,
    base,
    workingDirectory,
    hub,
    keepSource,
    keepMoments,
    lockedKv,
    stream,
    out,
    overwrite,
    imatrix,
    calibration,
    noCalibration,
    dryRun,
    isStrict,
    isForecast,
    keepExisting,
    context,
    cacheType,
    assembly,
    sizes,
    best,
    like,
    ...options
  } = request;
  const isAsTyped = called === undefined || (called.from === 'option' && called.id === name);
  const found = isAsTyped ? { called: undefined } : { called };
  // The compiler rejects an option of the request that is neither left out above nor in the lockfile's schema.
  options satisfies Record<Exclude<keyof typeof options, keyof ReleaseOptions>, never>;
  return lockedOptions.parse({ ...options, name, ...found });
}

/** How a calibration was chunked, without its texts and without who measured it. */
export function calibrationOptions(request: CalibrationRequest): LockedCalibration['options'] {
  // The built-in text is one of the release's own texts like any other.
  const { files, default: isDefault, recognize, replicas, waveChunks, ...options } = request;
  const isBlended = isDefault || files.some(({ blended }) => blended);
  return { ...(isBlended && { mixed: true }), ...options };
}

/** The file's text: a line for each field, so that changes show up in a diff. */
export function encodeLock(file: LockFile): string {
  const text = JSON.stringify(file, undefined, 1);
  // One line per tensor.
  const rows = text.replace(
    /\[\n +("[^"]*"),\n +("[^"]*"),\n +("[0-9a-f]{64}")\n +\]/g,
    '[$1, $2, $3]',
  );
  return `${rows}\n`;
}

/** A release numbers its machines, since a host name can reveal its owner. */
export function machineLabel(index: number): string {
  return `machine ${index + 1}`;
}

/** Whether the scores of a release are on the text of `--best`. That stays so when its last mix is removed. */
export function isScoredAsBest({
  options,
  calibration,
}: Pick<PureLock, 'options' | 'calibration'>): boolean {
  return hasImprovedOutputs(options) || calibration?.options.quick === true;
}

/** The calibration's figures for the model card. */
export function measuredOf(
  coverage: EventOf<'coverage'> | undefined,
  perplexity: EventOf<'perplexity'> | undefined,
): CardMeasurements | undefined {
  if (coverage === undefined && perplexity === undefined) return undefined;
  const layers = coverage?.layers.map(({ below, ...layer }) => layer) ?? [];
  return {
    coverage: coverage && { floor: coverage.floor, layers },
    perplexity: perplexity && { value: perplexity.value, error: perplexity.error },
  };
}
