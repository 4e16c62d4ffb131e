/**
 * Decides which files a command makes of its source, and where.
 *
 *   request ──▶ checkRequest (its recipe) ──▶ resolveOptions (the model's sizes) ──▶ selectOutputs ──▶ open-run.ts
 */

import { admitNotices } from '../../../proto/events/notices.ts';
import { calibrationRequest, type QuantizeRequest } from '../../../proto/requests/requests.ts';
import { modelSizes } from '../../core/advice/choose-type.ts';
import { describeOldestLlama } from '../../core/advice/model-use.ts';
import { checkRunRequest } from '../../core/calibration/check-request.ts';
import { forwardOf } from '../../core/models/families.ts';
import type { Model } from '../../core/models/family.ts';
import type { Forward } from '../../core/models/forward.ts';
import { listNeedingImatrix } from '../../core/plan/outputs.ts';
import { idleOptions } from '../../core/plan/unused-options.ts';
import { nameOfSize, withImplied } from '../../core/recipe/best.ts';
import { parseFtype } from '../../core/recipe/ftypes.ts';
import type { Recipe } from '../../core/recipe/recipe.ts';
import { checkRefined, unrefinedNotice } from '../../core/recipe/refined.ts';
import { scaledDefaultWarnings, sharedLabelWarnings } from '../../core/release/hub-labels.ts';
import { estimateUnlessRunnable } from '../../core/run/estimated-mixes.ts';
import {
  convertedOutputs,
  type Outputs,
  type OutputsRequest,
  type Quantization,
  quantizedOutputs,
  type SourceModel,
} from '../../core/run/outputs.ts';
import type { Destination } from '../../core/run/run-spec.ts';
import { assert } from '../../util/assert.ts';
import { checkRounding } from '../inputs/check-adapter.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { mmprojOutputs, noteLeftMmproj, withEncoders } from '../inputs/open-encoders.ts';
import { openRecipe } from '../inputs/open-recipe.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { checkRunnable, measuredOf } from '../pass/measure-source.ts';
import type { RunPorts } from './run-ports.ts';
import type { Session } from './session.ts';

export interface CheckedRequest {
  readonly request: OutputsRequest;
  /** Undefined for a conversion. */
  readonly quantization?: Quantization | undefined;
}

export interface Selection {
  /** With the encoders that the outputs include. */
  readonly described: DescribedSource;
  readonly model: SourceModel;
  readonly outputs: Outputs;
  readonly destination: Destination;
}

/**
 * Completes the request with the recipe that it names, and refuses what is wrong with any source.
 * @param isWhole false if a release will add the outputs that its folder has already
 */
export async function checkRequest(
  request: OutputsRequest,
  ports: RunPorts,
  isWhole = true,
): Promise<CheckedRequest> {
  const complete = request.kind === 'quantize' ? await openRecipe(request, ports) : undefined;
  checkRunRequest(complete?.request ?? request);
  if (complete === undefined) return { request };
  checkRefined(complete, isWhole);
  const quantization = { ...complete, options: optionsOf(complete.request) };
  return { request: complete.request, quantization };
}

/** The request with all that its options imply for this model and its recipe. */
export async function resolveOptions(
  asked: QuantizeRequest,
  described: DescribedSource,
  { source, ports, report, drain }: Pick<Session, 'source' | 'ports' | 'report' | 'drain'>,
): Promise<QuantizeRequest> {
  const command = { ...asked, mmproj: asked.mmproj ?? 'auto' } as const;
  const { model, name, measured } = await withEncoders(described, command, source, drain);
  const { stated } = await openRecipe(command, ports);
  // `--refine` has its own error for a source that cannot be calibrated.
  const sizes = measured || command.best ? modelSizes(model, name) : undefined;
  const { request, notices } = withImplied(command, stated, sizes);
  for (const text of notices) report({ type: 'notice', text });
  if (request.imatrix) {
    const possible = withPossibleMixes(request, described, report);
    // What is wrong with the source comes before what is wrong with refining.
    checkRunnable(possible, described);
    return possible;
  }
  if (!measured || request.noCalibration) return request;
  return await withNeededCalibration(request, model, { ports, report });
}

/** If the model cannot be run, a given imatrix still allows estimated mixes. */
export function withPossibleMixes(
  asked: QuantizeRequest,
  described: DescribedSource,
  report: Session['report'],
): QuantizeRequest {
  const { request, notices } = estimateUnlessRunnable(asked, described);
  for (const text of notices) report({ type: 'notice', text });
  return request;
}

/** A type that cannot be made without an imatrix gets one from the default text. */
async function withNeededCalibration(
  request: QuantizeRequest,
  model: Model,
  { ports, report }: Pick<Session, 'ports' | 'report'>,
): Promise<QuantizeRequest> {
  const { request: complete, recipe } = await openRecipe(request, ports);
  if (complete.imatrix ?? complete.calibration) return request;
  const names = listNeedingImatrix(model, recipe.outputs, optionsOf(complete));
  if (names.length === 0) return request;
  const text = `calibrating on the default text, since ${names.join(', ')} cannot be made without an importance matrix`;
  report({ type: 'notice', text });
  return { ...request, calibration: calibrationRequest.parse({ default: true, recognize: true }) };
}

export async function selectCommand(
  session: Session,
  command: OutputsRequest,
  described: DescribedSource,
  destination: Destination,
): Promise<Selection> {
  const request =
    command.kind === 'quantize' ? await resolveOptions(command, described, session) : command;
  const checked = await checkRequest(request, session.ports);
  return await selectOutputs(session, described, destination, checked);
}

/** @param commandRecipe without what a release's folder adds to it */
export async function selectOutputs(
  session: Session,
  headers: DescribedSource,
  destination: Destination,
  { request, quantization }: CheckedRequest,
  commandRecipe: Recipe | undefined = quantization?.recipe,
): Promise<Selection> {
  const { source, ports, report, drain } = session;
  const described = await withEncoders(headers, request, source, drain);
  const unused = idleOptions(described.model, request, commandRecipe);
  const types =
    request.kind === 'convert'
      ? [parseFtype(request.type).name]
      : (commandRecipe?.outputs.map(({ ftype }) => ftype.name) ?? []);
  const rounded = source.merged ? await checkRounding(source.merged, types, drain) : [];
  const oldest = describeOldestLlama(described.model);
  const left = await noteTextOnly(session, request, described, destination);
  const notices = [
    ...described.notices,
    ...left,
    ...rounded,
    ...unused,
    ...(oldest ? [oldest] : []),
  ];
  for (const event of admitNotices(notices, request.allow)) report(event);
  const selection = { described, model: toSourceModel(described), destination };
  if (request.kind === 'convert') {
    const { file } = ports.splitPath(request.out);
    return { ...selection, outputs: convertedOutputs(request, described.model, file) };
  }
  assert(quantization !== undefined, 'a quantization has its options');
  if (destination.isRelease)
    for (const text of listLabelWarnings(quantization)) report({ type: 'notice', text });
  if (request.best && !request.refine) {
    const own = quantization.stated.filter(({ name }) =>
      commandRecipe?.outputs.some((one) => one.name === name),
    );
    for (const text of unrefinedNotice(own)) report({ type: 'notice', text });
  }
  return {
    ...selection,
    outputs: quantizedOutputs(quantization, described, mmprojOutputs(described)),
  };
}

/** A release and a spread run have only files that quantd makes itself. */
async function noteTextOnly(
  { source, execution }: Session,
  { mmproj }: OutputsRequest,
  described: DescribedSource,
  { isRelease }: Destination,
): Promise<string[]> {
  const isLeft = mmproj === 'auto' && (isRelease || execution === 'delegated');
  return isLeft ? await noteLeftMmproj(described, source) : [];
}

/** A mix of another size than a type's has a label of its own, so no search is needed to know these. */
function listLabelWarnings({ request, recipe }: Quantization): string[] {
  const mixes = (request.sizes ?? []).flatMap((size) => {
    const name = nameOfSize(size);
    return name === undefined ? [] : { name, scale: size.refine && !size.unscaled };
  });
  const outputs = [
    ...new Map([...recipe.outputs, ...mixes].map((one) => [one.name, one])).values(),
  ];
  return [
    ...sharedLabelWarnings(outputs.map(({ name }) => name)),
    ...scaledDefaultWarnings(outputs.flatMap(({ name, scale }) => (scale ? name : []))),
  ];
}

function toSourceModel(described: DescribedSource): SourceModel {
  const { model, whole, name } = described;
  let forward: Forward | undefined;
  const loadForward = (): Forward => {
    forward ??= forwardOf(measuredOf(described));
    return forward;
  };
  return { model, whole, name, loadForward };
}
