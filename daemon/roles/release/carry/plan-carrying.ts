/**
 * Plans a release that builds on an earlier one, or that is made in batches.
 *
 *   select-work.ts ──▶ check-carried.ts ──▶ the selection for the run, and the carried outputs
 *
 * `release` carries only outputs that are on the hub and that it would make with the same bytes. `update` carries all
 * whose weights are the same.
 */

import { FaultError } from '../../../../proto/fault.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { canonicalJson } from '../../../core/ids/canonical.ts';
import type { Recipe } from '../../../core/recipe/recipe.ts';
import { otherOption } from '../../../core/release/added-types.ts';
import { updateFaults } from '../../../core/release/update/faults.ts';
import { withMeasuredKeys } from '../../../core/release/update/measured-keys.ts';
import { computesAlike } from '../../../core/release/verify/contracts.ts';
import { assert } from '../../../util/assert.ts';
import {
  type CheckedRequest,
  checkRequest,
  type Selection,
  selectOutputs,
} from '../../runs/select-outputs.ts';
import type { Session } from '../../runs/session.ts';
import { outputFaults } from '../../shared/faults.ts';
import type { ReleaseInputs } from '../release-inputs.ts';
import type { ReleasePorts } from '../release-ports.ts';
import { CarriedOutputs } from './carried-outputs.ts';
import { type CarryCheck, checkCarried } from './check-carried.ts';
import {
  checkLocalOutputs,
  type EarlierRelease,
  findKept,
  type KeptOutput,
} from './earlier-release.ts';
import { selectWork, type Work, withoutKept } from './select-work.ts';

export type { CarryCheck, Work };

/** The extra inputs of a release that `quantd update` runs. */
export interface Updating {
  readonly earlier: EarlierRelease;
  /** Whether the release contains the texts, and the names of texts and matrix. */
  readonly isNamed: boolean;
  /** Whether all tensors are made again. */
  readonly remakes: boolean;
  readonly keepsHead: boolean;
  /** Whether the texts and the given imatrix can be read here. */
  readonly hasInputs: boolean;
  /** Called before anything is written. @returns whether there is anything to write */
  readonly onPlanned: (work: Work, check: CarryCheck, session: Session) => Promise<boolean>;
}

interface Carrying {
  readonly earlier: EarlierRelease | undefined;
  readonly updating: Updating | undefined;
  readonly batch: number | undefined;
  readonly keepsHead: boolean;
  readonly inputs: ReleaseInputs;
  readonly commandRecipe: Recipe | undefined;
}

export interface PlannedCarrying {
  readonly selection: Selection;
  readonly work: Work;
  readonly carried: CarriedOutputs | undefined;
  /** The SHA-256 of each file with weights. */
  readonly weights?: ReadonlyMap<string, string>;
  /** Whether an update has found nothing to change. */
  readonly isCurrent: boolean;
}

/** @throws FaultError otherTensors, otherPlan */
export async function planCarrying(
  session: Session,
  checked: CheckedRequest,
  whole: Selection,
  carrying: Carrying,
  ports: ReleasePorts,
): Promise<PlannedCarrying> {
  const { earlier, updating, batch, keepsHead, inputs } = carrying;
  assert(checked.quantization !== undefined, 'a release quantizes');
  const { request, recipe } = checked.quantization;
  const lock = earlier?.lockFile.lock;
  const available = earlier ? await listAvailable(earlier, updating, session, ports) : [];
  const limits = { lock, available, keepsHead, batch };
  const work = await selectWork(
    { request, outputs: recipe.outputs, selection: whole },
    limits,
    ports,
  );
  const select = async (measuredKeys?: QuantizeRequest['measuredKeys']): Promise<Selection> => {
    const { described, destination } = whole;
    const measured = { ...described, whole: withMeasuredKeys(described.whole, measuredKeys) };
    const narrowed = await checkRequest({ ...work.request, measuredKeys }, ports, false);
    // The whole request has had its notices.
    const quiet = { ...session, report: () => undefined };
    const selection = await selectOutputs(
      quiet,
      measured,
      destination,
      narrowed,
      carrying.commandRecipe,
    );
    return { ...selection, outputs: withoutKept(selection.outputs, work.kept) };
  };
  if (earlier === undefined || (updating === undefined && work.kept.length === 0))
    return { selection: await select(), work, carried: undefined, isCurrent: false };
  const carried = new CarriedOutputs(earlier, work.kept, ports);
  const now = {
    described: whole.described,
    request,
    outputs: whole.outputs,
    files: await inputs.listNow(session, whole.described),
    hasTexts: updating?.hasInputs ?? true,
    makesOthers: work.hasRun || updating === undefined,
    computesAlike: computesAlike(earlier.lockFile, ports),
  };
  const check = await checkCarried(carried, now, session);
  if (updating === undefined) await refuseOtherBytes(carried, request, check, inputs, ports);
  const isCurrent = (await updating?.onPlanned(work, check, session)) === false;
  if (check.why !== undefined && !isCurrent)
    throw new FaultError(updateFaults.otherTensors, { why: check.why });
  const selection = await select(check.measuredKeys);
  return {
    selection,
    work,
    carried: work.kept.length > 0 ? carried : undefined,
    weights: now.files.weights,
    isCurrent,
  };
}

async function listAvailable(
  earlier: EarlierRelease,
  updating: Updating | undefined,
  session: Session,
  ports: ReleasePorts,
): Promise<KeptOutput[]> {
  const found = await findKept(earlier);
  // The stages of a run check and resume the files of the folder themselves.
  if (updating === undefined) return found.filter(({ folder }) => folder.isOnHub);
  const head = earlier.lockFile.lock.mtp && earlier.lockFile.lock.outputs.at(-1);
  const wanted = found.filter(({ locked }) => !updating.remakes || locked === head);
  return await checkLocalOutputs(wanted, earlier.outDir, session, ports);
}

/** `release` writes the same bytes into any folder. @throws FaultError otherPlan */
async function refuseOtherBytes(
  { earlier, outputs }: CarriedOutputs,
  request: QuantizeRequest,
  check: CarryCheck,
  inputs: ReleaseInputs,
  { build }: ReleasePorts,
): Promise<void> {
  const { lock } = earlier.lockFile;
  const option = otherOption(request, lock);
  const scoring = (of: typeof request | typeof lock.options) =>
    canonicalJson([of.scoreChunks ?? 0, of.overrideKv]);
  const given = await inputs.readGivenMatrix(lock.model.name);
  const why = [
    check.why,
    (lock.quantd !== build.version || lock.earlier) && 'another version of quantd has made it',
    check.measuredKeys && 'it was calibrated or scored with another chat template or special token',
    option && `it was made with another ${option}`,
    scoring(request) !== scoring(lock.options) && 'it was scored with other options',
    given && given.sha256 !== lock.imatrix?.sha256 && 'it was made with another imatrix',
  ].find((reason) => typeof reason === 'string');
  if (why === undefined) return;
  throw new FaultError(outputFaults.otherPlan, {
    file: outputs[0]?.file,
    why: `on the hub, ${why}`,
  });
}
