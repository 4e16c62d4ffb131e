/**
 * Renders the `quantd release` command line that rebuilds a release.
 *
 *   PureLock + where its files are ──▶ releaseCommand ──▶ text
 */

import { posixWord } from '../../../proto/encoding/escape.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { gainsFromImatrix } from '../recipe/best.ts';
import { isFlatPart } from './card/card-rows.ts';
import { REBUILT_FILE } from './claims.ts';
import { textsOf } from './rebuild.ts';
import { headArgs, RECIPE_FILE, sourceArg, TEMPLATE_FILE } from './shell.ts';

export interface Places {
  /** The path of a file of the release. */
  readonly at: (file: string) => string;
  readonly out: string;
  /** `general.name`, which must be given if SOURCE is in a different folder. */
  readonly title?: string;
  /** Whether outputs and matrix contain the names of texts. */
  readonly isNamed: boolean;
}

export function releaseCommand(lock: PureLock, places: Places): string {
  const args = [...optionArgs(lock, places), ...imatrixArgs(lock, places), '--out', places.out];
  // A shell variable: only its owner has the text.
  const text = lock.calibration?.privateTexts === undefined ? [] : ['--calibration', '"$TEXT"'];
  const sources = [sourceArg(lock), ...headArgs(lock)];
  return ['quantd', 'release', ...sources, ...args.map(posixWord), ...text].join(' ');
}

const one = (option: string, value: string | number | undefined): string[] =>
  value === undefined ? [] : [option, String(value)];
const each = (option: string, values: readonly string[]): string[] =>
  values.flatMap((value) => [option, value]);
const flag = (option: string, isSet: boolean | undefined): string[] =>
  isSet === true ? [option] : [];

function optionArgs(lock: PureLock, { at, title }: Places): string[] {
  const { options: requested, source, rebuilt, outputs } = lock;
  const encoders = requested.mmproj;
  return [
    ...(requested.types.length > 0 ? ['--type', requested.types.join(',')] : []),
    ...one('--recipe', requested.recipe && at(RECIPE_FILE)),
    ...nameArgs(requested, title, source.repository !== undefined),
    ...each('--tensor-type', requested.tensorTypes),
    ...one('--output-tensor-type', requested.outputTensorType),
    ...one('--token-embedding-type', requested.tokenEmbeddingType),
    ...flag('--leave-output-tensor', requested.leaveOutputTensor),
    ...flag('--pure', requested.pure),
    ...flag('--refine', requested.refine),
    ...flag('--allow-requantize', requested.allowRequantize),
    ...flag('--keep-split', requested.keepSplit),
    ...one('--split-max-tensors', requested.splitMaxTensors),
    ...one('--split-max-size', splitSize(requested)),
    ...flag('--flat-parts', outputs.some(isFlatPart)),
    ...one('--prune-layers', requested.pruneLayers.join(',') || undefined),
    ...flag('--no-mtp', requested.noMtp),
    ...each('--include-weights', requested.includeWeights),
    ...each('--exclude-weights', requested.excludeWeights),
    ...each('--override-kv', requested.overrideKv),
    ...one('--mmproj', encoders && (encoders.join(',') || 'none')),
    ...each('--allow', requested.allow ?? []),
    ...one('--chat-template', requested.chatTemplate && at(TEMPLATE_FILE)),
    ...one('--by', requested.by),
    ...one('--compat', requested.compat),
    ...one('--score-chunks', requested.scoreChunks),
    ...flag('--no-score', requested.scoreChunks === undefined),
    ...one('--add-rebuilt', rebuilt === undefined ? undefined : at(REBUILT_FILE)),
  ];
}

/** A repository has its name wherever it is read; a folder may have another name elsewhere. */
function nameArgs(
  { name, called, metadata }: PureLock['options'],
  title: string | undefined,
  isRepository: boolean,
): string[] {
  const isFound = called !== undefined && called.from !== 'option';
  const isLeft = isFound && (title === undefined || (isRepository && called.from === 'repository'));
  const values = isFound && !isLeft ? { 'general.name': title, ...metadata } : metadata;
  return [
    ...(isLeft ? [] : ['--name', called?.id ?? name]),
    ...one('--metadata', values && JSON.stringify(values)),
  ];
}

/** Undefined if nobody asked: then a release splits what is too large for the Hub. */
function splitSize({ splitMaxBytes, splitAboveBytes }: PureLock['options']): string | undefined {
  if (splitMaxBytes === undefined || splitAboveBytes !== undefined) return undefined;
  return splitMaxBytes % 1e9 === 0 ? `${splitMaxBytes / 1e9}G` : `${splitMaxBytes / 1e6}M`;
}

function imatrixArgs(lock: PureLock, { at, isNamed }: Places): string[] {
  const { calibration, imatrix } = lock;
  const isDeclined = lock.options.recipe === undefined && lock.options.types.some(gainsFromImatrix);
  if (imatrix === undefined) return isDeclined ? ['--calibration', 'none'] : [];
  const share = flag('--share-calibration', isNamed);
  if (calibration === undefined) return ['--imatrix', at(imatrix.file), ...share];
  const { options, texts } = calibration;
  const isOwn = options.mixed === true;
  // Without it, conversations would be recognized in a text of the user.
  const isPlain =
    !isOwn && !options.chat && textsOf({ calibration }).every(({ chat }) => chat !== true);
  const files = isOwn ? 'default' : texts.map(({ file }) => at(file)).join(',');
  return [
    ...one('--calibration', files || undefined),
    ...share,
    ...one('--ctx', options.ctx),
    ...one('--chunks', options.chunks),
    ...one('--from-chunk', options.fromChunk || undefined),
    ...one('--min-expert-tokens', options.minExpertTokens),
    ...flag('--chat', options.chat && !isOwn),
    ...flag('--no-chat', isPlain),
    ...flag('--parse-special', options.parseSpecial),
    ...flag('--process-output', options.processOutput),
    ...flag('--tied-output', options.tiedOutput === true),
    ...flag('--ppl', options.ppl),
  ];
}
