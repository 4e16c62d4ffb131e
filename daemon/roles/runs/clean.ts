/**
 * Deletes what earlier runs have left in the data directory.
 *
 *   CleanRequest + HeldData ──▶ is it still needed? ──▶ deleted, or only listed
 *
 * It never touches the files of a current run, nor a finished output, which has no other copy.
 */

import { placeOf, type RunRecord } from '../../../proto/formats/run-record.ts';
import { HUB_PREFIX } from '../../../proto/hub-name.ts';
import type { CleanReport, CleanRequest, HeldItem } from '../../../proto/reports/held-data.ts';
import type { RunRequest } from '../../../proto/requests/requests.ts';
import type { DurableFolders, HeldData } from '../../ports/index.ts';
import { placedElsewhere } from '../outputs/placement-record.ts';

interface CleanPorts {
  readonly held: HeldData;
  readonly placements: Pick<DurableFolders, 'list' | 'open'>;
  /** Runs of this machine that are active or will continue. */
  readonly awaited: readonly RunRequest[];
  /** They give the stored results a name for the user. */
  readonly records?: readonly RunRecord[];
}

/** Runs that may have stored sums, and hidden states on this machine. */
const MAY_MEASURE = new Set<RunRequest['kind']>([
  'quantize',
  'release',
  'update',
  'imatrix',
  'score',
  'tune',
  'reproduce',
]);

// Some file systems round their times.
const CLOCK_SLACK_SECONDS = 2;

export async function clean(
  request: CleanRequest,
  { held, placements, awaited, records = [] }: CleanPorts,
): Promise<CleanReport> {
  const found = await held.list();
  const items = found.map((item): HeldItem => {
    return isAwaited(item, awaited) ? { ...item, state: 'in-use' } : item;
  });
  const freed = items.filter((item) => isToGo(item, request, awaited));
  if (!request.dryRun) await free(freed, held);
  const stays = items.filter((item) => !freed.includes(item));
  const elsewhere = await placedElsewhere(placements);
  return { freed, stays, elsewhere, runs: findOwners(items, records) };
}

/** Stored results are named by their inputs. Their runs are the unfinished ones that did not end before all were written. */
function findOwners(
  items: readonly HeldItem[],
  records: readonly RunRecord[],
): CleanReport['runs'] {
  const ages = items.flatMap(({ kind, idleSeconds }) => (kind === 'sums' ? idleSeconds : []));
  if (ages.length === 0) return [];
  const oldestMs = Date.now() - 1000 * (Math.max(...ages) + CLOCK_SLACK_SECONDS);
  return records
    .filter(({ state, request }) => state !== 'done' && MAY_MEASURE.has(request.kind))
    .filter(({ ended }) => ended === undefined || Date.parse(ended) >= oldestMs)
    .map(({ run, request }) => ({ run, kind: request.kind, source: placeOf(request) }));
}

async function free(items: readonly HeldItem[], held: HeldData): Promise<void> {
  for (const item of items) await held.free(item);
}

function isAwaited({ kind, name }: HeldItem, awaited: readonly RunRequest[]): boolean {
  if (kind === 'sums' || kind === 'moments' || kind === 'pieces') {
    return awaited.some((run) => MAY_MEASURE.has(run.kind));
  }
  const repository = `${HUB_PREFIX}${name.replace(/@.*/, '')}`;
  const places = awaited.flatMap((run) => [
    placeOf(run),
    ...(run.kind === 'score' ? run.files.map(({ path }) => path) : []),
    ...(run.kind === 'tune' ? [run.file.path] : []),
  ]);
  // At whatever revision.
  return kind === 'source' && places.some((place) => place.startsWith(repository));
}

function isToGo(
  { kind, state, idleSeconds }: HeldItem,
  request: CleanRequest,
  awaited: readonly RunRequest[],
): boolean {
  // A machine that has left a cluster works for none of its runs.
  if (request.forOthers && kind === 'pieces') return awaited.length === 0;
  if (request.forOthers && kind !== 'output') return false;
  const isIdle = state === 'abandoned' || (request.all && state === 'kept');
  return isIdle && idleSeconds >= request.olderThanSeconds;
}
