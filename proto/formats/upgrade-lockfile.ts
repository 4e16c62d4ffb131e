/**
 * Reads a lockfile of an earlier format as one of today's. No other code knows those formats.
 *
 *   JSON ──▶ earlierLockFile ──▶ upgradeLockFile ──▶ LockFile
 *
 * A signature covers the stored bytes, so an upgraded lockfile is never written back.
 */

import * as z from 'zod';
import { defects } from '../defects.ts';
import { lockedCalibrationOptions, lockedOptions, type ReleaseOptions } from './locked-options.ts';
import { LOCK_SCHEMA, type LockFile, lockFile, type PureLock } from './lockfile.ts';
import { findSteps, storedRecipe, upgradeRecipe } from './upgrade-recipe.ts';

/** Today's options and the retired ones, which `upgradeOptions` removes. */
const wishes = lockedOptions.extend({
  recipe: z.strictObject({ plain: storedRecipe }).optional(),
  /** The version whose known faults the release has kept. */
  compatVersion: z.string().optional(),
  /** Of refined types and twins. Method 1 had no number. */
  method: z.literal([2, 3, 4]).optional(),
});

/** Methods 3 and 4 set these in place of `quick`. */
const calibrationOptions = lockedCalibrationOptions.extend({
  precision: z.literal('I8').optional(),
  excerpts: z.literal(true).optional(),
  excerptTokens: z.number().int().min(1).optional(),
  attentionGram: z.literal(true).optional(),
  splitDown: z.literal(true).optional(),
});

const { calibration, contracts } = lockFile.shape.lock.shape;

const earlierLock = lockFile.shape.lock.omit({ options: true }).extend({
  schema: z.number().int().min(1).max(8),
  wishes,
  /** `header` counted the changes of the outputs' metadata. */
  contracts: contracts.extend({ header: z.number().int().min(1).optional() }),
  calibration: calibration.unwrap().extend({ options: calibrationOptions }).optional(),
});

export const earlierLockFile = lockFile.extend({ lock: earlierLock });

type EarlierLock = z.infer<typeof earlierLock>;

export function upgradeLockFile({ lock, run }: z.infer<typeof earlierLockFile>): LockFile {
  const { wishes: _, ...unchanged } = lock;
  const upgraded = {
    options: upgradeOptions(lock),
    calibration: upgradeCalibration(lock),
    contracts: upgradeContracts(lock),
  };
  // Format 1 does not record the program's commit.
  const commit = run.commit ?? (lock.quantd === '0.1.0' ? '3ed4e69' : undefined);
  return {
    lock: { ...unchanged, ...upgraded },
    run: { ...run, commit },
    retired: listRetired(lock),
    // Only 0.1.0 lists no operations.
    isCalibratedInFloats: lock.calibration && lock.contracts.measuring.operations === undefined,
  };
}

/** The defects that making the release again may meet. Earlier formats do not list all of theirs. */
export function listAllowedDefects({ schema, options: { allow = [] } }: PureLock): string[] {
  // Allowing an overflow would change types.
  const unlisted = Object.values(defects).filter((kind) => kind !== defects.overflow);
  const codes = schema < LOCK_SCHEMA ? unlisted.map(({ code }) => code) : [];
  return [...new Set([...allow, ...codes])];
}

function upgradeOptions(lock: EarlierLock): ReleaseOptions {
  const { recipe, method, compatVersion, ...options } = lock.wishes;
  return {
    ...options,
    recipe: recipe && { plain: upgradeRecipe(recipe.plain) },
    // Format 1 made no mmproj files, while a later release makes them unless its list is empty.
    mmproj: options.mmproj ?? (lock.schema < 2 ? [] : undefined),
  };
}

function upgradeCalibration({ calibration }: EarlierLock): PureLock['calibration'] {
  if (calibration === undefined) return undefined;
  const { precision, excerpts, excerptTokens, attentionGram, splitDown, ...options } =
    calibration.options;
  return { ...calibration, options: { ...options, ...(precision && { quick: true }) } };
}

/** The self-test of method 4's descent is now called `refined`, and those of the other methods are gone. */
function upgradeContracts(lock: EarlierLock): PureLock['contracts'] {
  const { header, ...contracts } = lock.contracts;
  const refined = contracts.types?.['method 4'];
  if (refined === undefined) return contracts;
  const kept = Object.entries(contracts.types ?? {}).filter(([name]) => !/^method \d$/.test(name));
  return { ...contracts, types: { ...Object.fromEntries(kept), refined } };
}

/** What the release's tensors were made with that today's code lacks. Each entry completes "it was made with …". */
function listRetired(lock: EarlierLock): string[] {
  const hasRetiredPruning = /^0\.[1-6]\./.test(lock.quantd) && lock.wishes.pruneLayers.length > 0;
  return [
    ...(hasRetiredMethod(lock) ? ['an earlier method of mixing and refining'] : []),
    ...(hasRetiredPruning ? ['an earlier way of pruning layers'] : []),
  ];
}

/** Today's method is method 4, but it scales the channels of neither `_R` nor `_MIX`. */
function hasRetiredMethod({ wishes: { refine, types, recipe } }: EarlierLock): boolean {
  if (refine || types.some((type) => /_R$/i.test(type))) return true;
  return (recipe?.plain.output ?? []).some((output) => {
    const { searched, scale } = findSteps(output);
    if (output.method === undefined) return searched || output.refine;
    return output.method !== 4 || !scale;
  });
}
