/**
 * Keeps the outputs of an existing release when a request adds types to its folder.
 *
 *   request + the folder's lock + the files that are still there ──▶ withKept ──▶ a request for all
 */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { recipeFile } from '../../../proto/formats/recipe-file.ts';
import { hintOf } from '../../../proto/remedy.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { canonicalJson } from '../ids/canonical.ts';
import { mmprojFile } from '../plan/mmproj.ts';
import { withMixSizes } from '../recipe/best.ts';
import { MIX_SUFFIX, parseTypeName } from '../recipe/ftypes.ts';
import { refinedName } from '../recipe/refined.ts';
import { rowsOf } from './card/card-rows.ts';
import { makeFaults } from './make-faults.ts';
import { releaseCommand } from './release-command.ts';

interface Existing {
  readonly lock: PureLock;
  /** Its folder. */
  readonly outDir: string;
  /** Files in the folder or left on other machines. An output that its publisher has deleted leaves the release. */
  readonly files: ReadonlySet<string>;
}

const isMixOf = (name: string, type: string): boolean =>
  name !== type && name.replace(MIX_SUFFIX, '') === type;

/**
 * @param asked with the content of its recipe, not a file
 * @returns also the names of the outputs that stay without being asked for
 * @throws FaultError otherOptions if the request would change them
 */
export function withKept(
  given: QuantizeRequest,
  { lock, outDir, files }: Existing,
): { readonly request: QuantizeRequest; readonly kept: readonly string[] } {
  const encoders = encodersOf(given, { lock, outDir, files });
  const asked = { ...given, mmproj: encoders.mmproj };
  const plain =
    asked.recipe && 'plain' in asked.recipe ? recipeFile.parse(asked.recipe.plain) : undefined;
  const typeName = (type: string): string => parseTypeName(type).name;
  const stated = plain?.output ?? [];
  // A mix keeps its layout in the recipe, as for a size, so that it need not be searched for again.
  const plainTypes = asked.types.filter((type) => !parseTypeName(type).isMix);
  const named = [...plainTypes.map(typeName), ...stated.map(({ name, ftype }) => name ?? ftype)];
  if (asked.refine) named.push(...named.map(refinedName));
  const kept = rowsOf(lock)
    .filter((row) => !named.includes(row.name) && row.files.some((file) => files.has(file)))
    .map(({ name }) => name);
  if (kept.length === 0) return { request: asked, kept: encoders.kept };
  const { options } = lock;
  // A refined twin is derived from its plain output.
  const hasTwin = (name: string): boolean =>
    options.refine === true && kept.includes(refinedName(name));
  const stays = (name: string): boolean =>
    !named.includes(name) && (kept.includes(name) || hasTwin(name));
  const types = [...options.types.filter((type) => stays(typeName(type))), ...asked.types];
  const previous = options.recipe?.plain;
  const staying = previous?.output.filter(({ name, ftype }) => stays(name ?? ftype)) ?? [];
  const output = [...staying, ...stated];
  const recipe = output.length === 0 ? undefined : { plain: { ...previous, ...plain, output } };
  const isTwinLost = !asked.refine && rowsOf(lock).some(({ name }) => hasTwin(name));
  const option = isTwinLost ? '--refine' : asked.overwrite ? undefined : otherOption(asked, lock);
  if (option === undefined) {
    const { sizes } = withMixSizes(asked);
    const sized = sizes?.flatMap((size) => ('type' in size ? typeName(size.type) : []));
    const unasked = kept.filter((name) => !sized?.some((type) => isMixOf(name, type)));
    return { request: { ...asked, types, recipe }, kept: [...unasked, ...encoders.kept] };
  }
  const command = releaseCommand(
    { ...lock, options: { ...options, types } },
    {
      at: (file) => `${outDir}/${file}`,
      out: asked.out,
      isNamed: options.shareCalibration === true,
    },
  );
  throw new FaultError(makeFaults.otherOptions, {
    why: `${option} differs from what was used for ${kept.join(', ')}`,
    hint: `quantd update ${shellWord(outDir)} --add TYPE remembers the options; or ${hintOf(makeFaults.otherOptions)}: ${command}`,
  });
}

/**
 * By default, a release has the encoders that it had, or none as before.
 * @returns also the files that stay although `--mmproj` does not name them
 */
function encodersOf(
  { mmproj }: QuantizeRequest,
  { lock, files }: Existing,
): { readonly mmproj: QuantizeRequest['mmproj']; readonly kept: readonly string[] } {
  const previous = lock.options.mmproj;
  if (previous === undefined) return { mmproj, kept: [] };
  const fileOf = (type: string): string => mmprojFile(lock.options.name, type);
  const there = previous.filter((type) => files.has(fileOf(type)));
  if (!Array.isArray(mmproj)) return { mmproj: there.length > 0 ? there : previous, kept: [] };
  const kept = there.filter((type) => !mmproj.includes(type)).map(fileOf);
  return { mmproj: [...there, ...mmproj], kept };
}

/** Options that affect blocks or the names of files. */
const sameOptions = [
  ['tensorTypes', '--tensor-type'],
  ['outputTensorType', '--output-tensor-type'],
  ['tokenEmbeddingType', '--token-embedding-type'],
  ['leaveOutputTensor', '--leave-output-tensor'],
  ['pure', '--pure'],
  ['includeWeights', '--include-weights'],
  ['excludeWeights', '--exclude-weights'],
  ['pruneLayers', '--prune-layers'],
  ['noMtp', '--no-mtp'],
  ['keepSplit', '--keep-split'],
  ['splitMaxTensors', '--split-max-tensors'],
  ['splitMaxBytes', '--split-max-size'],
] as const;

export function otherOption(asked: QuantizeRequest, lock: PureLock): string | undefined {
  const { options, imatrix, calibration } = lock;
  const hasMatrix = asked.imatrix !== undefined || asked.calibration !== undefined;
  if (hasMatrix !== (imatrix !== undefined)) {
    return (asked.calibration ?? calibration) ? '--calibration' : '--imatrix';
  }
  // New values only rewrite headers, but forgotten ones would be lost silently.
  if (options.metadata !== undefined && asked.metadata === undefined) return '--metadata';
  if (options.overrideKv.length > 0 && asked.overrideKv.length === 0) return '--override-kv';
  if (options.chatTemplate !== undefined && asked.chatTemplate === undefined)
    return '--chat-template';
  if (options.by !== undefined && asked.by === undefined) return '--by';
  return sameOptions.find(
    ([field]) => canonicalJson(asked[field] ?? '') !== canonicalJson(options[field] ?? ''),
  )?.[1];
}
