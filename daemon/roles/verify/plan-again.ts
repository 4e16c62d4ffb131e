/**
 * Rebuilds the plan of a release from its lockfile and its source.
 *
 *   PureLock + Source + the release's importance matrix ──▶ planAgain ──▶ Plan, and the differences
 */

import type { LockFile, PureLock } from '../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { gramOf } from '../../core/importance/gram.ts';
import { type Importance, NO_IMPORTANCE } from '../../core/importance/importance.ts';
import { headFile, isCompanion } from '../../core/plan/mmproj.ts';
import { type OutputPlan, planOutputs } from '../../core/plan/outputs.ts';
import { type Plan, planning } from '../../core/plan/plan.ts';
import { refinesWithMeans } from '../../core/recipe/refined.ts';
import type { Finding } from '../../core/release/findings.ts';
import type { RebuildPaths } from '../../core/release/rebuild.ts';
import {
  compareHeaders,
  compareSource,
  compareTypes,
  lockedDigests,
} from '../../core/release/verify/compare-plan.ts';
import { otherContract } from '../../core/release/verify/contracts.ts';
import type { Clock, Source } from '../../ports/index.ts';
import { inTurns } from '../../util/in-turns.ts';
import {
  channelsOf,
  type DescribePorts,
  describeSource,
  modelRead,
} from '../inputs/describe-source.ts';
import { mmprojOutputs, withEncoders } from '../inputs/open-encoders.ts';
import { type ImportancePorts, openImatrix } from '../inputs/open-imatrix.ts';
import { openRecipe, type RecipePorts } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import type { RunPorts } from '../runs/run-ports.ts';

export interface PlannedAgain {
  readonly plan: Plan;
  readonly outputs: readonly OutputPlan[];
  /** Differences of the source, of the tensors' types, and of the headers. */
  readonly sourceFindings: readonly Finding[];
  readonly typeFindings: readonly Finding[];
  readonly headerFindings: readonly Finding[];
}

export type PlanPorts = ImportancePorts &
  RecipePorts &
  DescribePorts & { readonly sha256: Sha256; readonly clock: Clock };

/**
 * @param folder absolute path of the release
 * @throws FaultError if something is wrong with the source or the matrix
 */
export async function planAgain(
  lock: PureLock,
  source: Source,
  { folder, ports }: { readonly folder: string; readonly ports: PlanPorts },
  signal: AbortSignal,
): Promise<PlannedAgain> {
  const { request, recipe } = await openRecipe(requestedOptionsOf(lock, folder), ports);
  const found = await describeSource(source, request, ports, signal);
  const described = await withEncoders(found, request, source, signal);
  const { model, name, files } = described;
  const importance = await importanceOf(lock, request, model.tensors, ports);
  const options = { ...optionsOf(request), importance, probed: lock.probed };
  const own = planOutputs(model, name, recipe.outputs, options);
  const outputs = [...own, ...mmprojOutputs(described)];
  // The head has a source of its own.
  const locked = lock.outputs.filter(({ file }) => file !== headFile(name));
  const fileDigests = lockedDigests(lock, files, ports.sha256);
  const plan = await inTurns(
    planning({
      tensors: modelRead(described).tensors,
      outputs,
      fileDigests,
      sha256: ports.sha256,
      importance: importance?.tensors,
      gramOf: gramOf(lock.moments ?? []),
      channels: () => channelsOf(described),
    }),
    ports.clock,
  );
  const sourceFindings = [
    ...compareSource(lock, await (source.merged?.adapter ?? source).list()),
    ...(lock.base
      ? compareSource({ source: lock.base }, (await source.merged?.base.list()) ?? [])
      : []),
  ];
  const typeFindings = compareTypes(outputs, locked);
  const headerFindings =
    typeFindings.length > 0 ? [] : compareHeaders(outputs, locked, ports.sha256);
  return { plan, outputs, sourceFindings, typeFindings, headerFindings };
}

/**
 * Checks that this version gives every tensor of another version's release the same type.
 * @throws FaultError otherContract with the first tensor that gets another type
 */
export async function checkRules(
  file: LockFile,
  place: RebuildPaths['source'],
  ports: RecipePorts & DescribePorts & Pick<RunPorts, 'openSource'>,
  signal: AbortSignal,
): Promise<void> {
  const { lock } = file;
  const { request, recipe } = await openRecipe(requestedOptionsOf(lock, ''), ports);
  const source = await ports.openSource(place.source, place);
  const { model, name } = await describeSource(source, request, ports, signal).finally(() =>
    source.close(),
  );
  // The types depend on whether there is a matrix, not on its numbers, which may still be unknown.
  const importance = lock.imatrix && NO_IMPORTANCE;
  const options = { ...optionsOf(request), importance, probed: lock.probed, dryRun: true };
  const locked = lock.outputs.filter((output) => !isCompanion(output.file, name));
  refuseOtherTypes(file, compareTypes(planOutputs(model, name, recipe.outputs, options), locked));
}

/** @throws FaultError otherContract with the first of the differences */
export function refuseOtherTypes(file: LockFile, [first]: readonly Finding[]): void {
  if (first !== undefined) throw otherContract(file, { ...first.detail, key: 'rules' });
}

/** The options of a release as a request, with the paths of this machine. */
function requestedOptionsOf(lock: PureLock, folder: string): QuantizeRequest {
  const { imatrix } = lock;
  const request = { ...lock.options, kind: 'quantize', source: '', out: '' } as const;
  const flags = { overwrite: false, dryRun: false, lockedKv: lock.options.overrideKv };
  if (imatrix === undefined) return { ...request, ...flags };
  const path = `${folder}/${imatrix.file}`;
  return { ...request, ...flags, imatrix: { path, given: imatrix.name } };
}

async function importanceOf(
  { imatrix, calibration }: PureLock,
  request: QuantizeRequest,
  tensors: Parameters<typeof openImatrix>[1],
  ports: ImportancePorts,
): Promise<Importance | undefined> {
  if (imatrix === undefined || request.imatrix === undefined) return undefined;
  const filters = { include: request.includeWeights, exclude: request.excludeWeights };
  // The outputs contain the name that the matrix had when they were made.
  const splitPath = (): { file: string } => ({ file: imatrix.name });
  const readsMeans = calibration === undefined && refinesWithMeans(request);
  return await openImatrix({ ...request.imatrix, filters, readsMeans }, tensors, {
    ...ports,
    splitPath,
  });
}
