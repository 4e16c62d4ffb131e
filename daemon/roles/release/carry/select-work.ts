/**
 * Decides for each output of a release whether it is carried over, made in this run, or left to a later batch.
 *
 *   the whole request + the earlier release ──▶ selectWork ──▶ a request without the postponed, and its carried outputs
 */

import type { PureLock } from '../../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { canonicalJson } from '../../../core/ids/canonical.ts';
import type { Target } from '../../../core/mix/targets.ts';
import { headFile } from '../../../core/plan/mmproj.ts';
import type { RecipeOutput } from '../../../core/recipe/recipe.ts';
import { rowsOf } from '../../../core/release/card/card-rows.ts';
import { type Entry, listEntries, withEntries } from '../../../core/release/update/change-types.ts';
import { findTargets, type Outputs } from '../../../core/run/outputs.ts';
import { inTurns } from '../../../util/in-turns.ts';
import { mmprojOutputs } from '../../inputs/open-encoders.ts';
import { expectImportance } from '../../runs/imatrix/run-imatrix.ts';
import type { RunPorts } from '../../runs/run-ports.ts';
import type { Selection } from '../../runs/select-outputs.ts';
import type { KeptOutput } from './earlier-release.ts';

interface Whole {
  /** Complete, with the content of its recipe. */
  readonly request: QuantizeRequest;
  /** Without the mixes that are still to be searched for. */
  readonly outputs: readonly RecipeOutput[];
  readonly selection: Selection;
}

interface Limits {
  /** The release that the folder has. */
  readonly lock: PureLock | undefined;
  /** Its outputs that need not be made again. */
  readonly available: readonly KeptOutput[];
  readonly keepsHead: boolean;
  /** The most entries to make. */
  readonly batch: number | undefined;
}

export interface Work {
  readonly request: QuantizeRequest;
  readonly kept: readonly KeptOutput[];
  readonly made: readonly Entry[];
  readonly postponed: readonly Entry[];
  /** Whether the run has anything to make, if only an mmproj file. */
  readonly hasRun: boolean;
}

// A mix fills its size almost, and a new header shifts that size a little.
const MIX_SHARE_MIN = 0.97;
const MIX_SHARE_MAX = 1.001;

export async function selectWork(whole: Whole, limits: Limits, ports: RunPorts): Promise<Work> {
  const { lock, available, batch } = limits;
  const targets = await listTargets(whole, ports);
  const all = listEntries(
    whole.request,
    targets.map(({ name }) => name),
  );
  const isAvailable = (file: string) => available.some(({ locked }) => locked.file === file);
  const rows = (lock ? rowsOf(lock) : []).filter(({ files }) => files.every(isAvailable));
  const locked = lock ? listEntries(lock.options) : [];
  const isAsLocked = (entry: Entry): boolean =>
    locked.some((other) => canonicalJson(other) === canonicalJson(entry));
  const isFound = (entry: Entry, at: number): boolean => {
    const row = rows.find(({ name }) => name === entry.name);
    if (entry.kind !== 'size' || row === undefined) return false;
    const share = row.bytes / (targets[at]?.bytes ?? 0);
    const fits = 'type' in entry.size || (share >= MIX_SHARE_MIN && share <= MIX_SHARE_MAX);
    return fits && all.some((other) => other.name === entry.name && isAsLocked(other));
  };
  const unfound = all.filter((entry, at) => !isFound(entry, at));
  const searched = unfound.flatMap(({ kind, name }) => (kind === 'size' ? name : []));
  const entries = unfound.filter(({ kind, name }) => kind === 'size' || !searched.includes(name));
  const isRedefined = (name: string): boolean =>
    locked.some((old) => old.name === name && old.kind === 'stated') &&
    entries.some((entry) => entry.name === name && !isAsLocked(entry));
  const keptRows = rows.filter(
    ({ name }) =>
      whole.outputs.some((output) => output.name === name) &&
      !searched.includes(name) &&
      !isRedefined(name),
  );
  const keptNames = keptRows.map(({ name }) => name);
  const { described } = whole.selection;
  const encoders = mmprojOutputs(described).map(({ file }) => file);
  const head = limits.keepsHead ? [headFile(described.name)] : [];
  const files = [...keptRows.flatMap((row) => row.files), ...encoders, ...head];
  const pending = entries.filter(({ name }) => !keptNames.includes(name));
  const postponed = pending.slice(batch ?? pending.length);
  const lacksTwin = whole.outputs.some(({ name }) => !keptNames.includes(name));
  return {
    request: withEntries(
      whole.request,
      entries.filter((entry) => !postponed.includes(entry)),
    ),
    kept: available.filter((output) => files.includes(output.locked.file)),
    made: pending.slice(0, batch),
    postponed,
    hasRun: pending.length > 0 || lacksTwin || !encoders.every(isAvailable),
  };
}

async function listTargets(
  { request, selection }: Whole,
  ports: RunPorts,
): Promise<readonly Target[]> {
  if (request.sizes === undefined) return [];
  const { described, outputs, model } = selection;
  const importance = await expectImportance(request, undefined, described, ports);
  return (await inTurns(findTargets(outputs, model, importance), ports.clock))?.targets ?? [];
}

/** The request keeps all outputs, so that they share one calibration, but a run sees only those that it makes. */
export function withoutKept(outputs: Outputs, kept: Work['kept']): Outputs {
  const files = new Set(kept.map(({ locked }) => locked.file));
  return {
    ...outputs,
    plan: (...inputs) => outputs.plan(...inputs).filter(({ file }) => !files.has(file)),
    withMixes: (mixes) => withoutKept(outputs.withMixes(mixes), kept),
  };
}
