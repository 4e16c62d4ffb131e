/**
 * Reads a lockfile of formats 1 to 8 as one of today's. No other code knows those formats.
 *
 *   JSON ──▶ earlierLockFile ──▶ upgradeLockFile ──▶ LockFile
 *
 * A signature covers the stored bytes, so an upgraded lockfile is never written back.
 */

import * as z from 'zod';
import { lockedOptions, type ReleaseOptions } from './locked-options.ts';
import { type LockFile, lockFile } from './lockfile.ts';
import { storedRecipe, upgradeRecipe } from './upgrade-recipe.ts';

/** Today's options and the retired ones, which `upgradeOptions` removes. */
const wishes = lockedOptions.extend({
  recipe: z.strictObject({ plain: storedRecipe }).optional(),
});

const earlierLock = lockFile.shape.lock
  .omit({ options: true })
  .extend({ schema: z.number().int().min(1).max(8), wishes });

export const earlierLockFile = lockFile.extend({ lock: earlierLock });

type EarlierLock = z.infer<typeof earlierLock>;

export function upgradeLockFile({ lock, run }: z.infer<typeof earlierLockFile>): LockFile {
  const { wishes: _, ...unchanged } = lock;
  return { lock: { ...unchanged, options: upgradeOptions(lock) }, run, retired: listRetired(lock) };
}

function upgradeOptions(lock: EarlierLock): ReleaseOptions {
  const { recipe, ...options } = lock.wishes;
  return {
    ...options,
    compatVersion: findCompatVersion(lock),
    recipe: recipe && { plain: upgradeRecipe(recipe.plain) },
    // Format 1 made no mmproj files, while a later release makes them unless its list is empty.
    mmproj: options.mmproj ?? (lock.schema < 2 ? [] : undefined),
  };
}

/** What the release's tensors were made with that today's code lacks. Each entry completes "it was made with …". */
function listRetired(_lock: EarlierLock): string[] {
  return [];
}

/** The version whose results the release has; undefined if they are those of 0.9.0. */
function findCompatVersion({ quantd, wishes }: EarlierLock): ReleaseOptions['compatVersion'] {
  if (/^0\.[123]\./.test(quantd)) return '0.3.0';
  if (quantd.startsWith('0.4.')) return '0.4.0';
  // Later versions name the version themselves if they have continued an earlier one's release.
  const own = lockedOptions.shape.compatVersion.safeParse(quantd.replace(/\.\d+$/, '.0'));
  return wishes.compatVersion ?? own.data;
}
