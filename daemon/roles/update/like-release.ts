/**
 * Turns `--like RELEASE` into the types and the recipe of that release, so that no mix needs a search.
 *
 *   request ──▶ the other release's lockfile, and the source's headers ──▶ the request with its outputs
 */

import { FaultError } from '../../../proto/fault.ts';
import { LOCK_FILE, type PureLock } from '../../../proto/formats/lockfile.ts';
import { HUB_PREFIX, parseHubName } from '../../../proto/hub-name.ts';
import type { HubAccess, RunRequest } from '../../../proto/requests/requests.ts';
import type { Model } from '../../core/models/family.ts';
import { recipeFaults } from '../../core/recipe/faults.ts';
import { rowsOf } from '../../core/release/card/card-rows.ts';
import { listEntries, listLayouts, withEntries } from '../../core/release/update/change-types.ts';
import { describeHeaders } from '../inputs/open-layout.ts';
import { readExistingLock } from '../release/existing-release.ts';
import { openPlace } from '../release/hub-release.ts';
import { asFinding } from '../release/release-documents.ts';
import type { ReleasePorts } from '../release/release-ports.ts';

/** @throws FaultError otherModel */
function checkSameKind(lock: PureLock, { tensors, shape }: Model, file: string): void {
  const layersOf = (names: readonly string[]): number =>
    new Set(names.flatMap((name) => /^blk\.\d+\./.exec(name) ?? [])).size;
  const layers = layersOf(rowsOf(lock)[0]?.types.map(([name]) => name) ?? []);
  const ownLayers = layersOf(tensors.map(({ name }) => name));
  const { architecture } = lock.model;
  if (architecture === shape.architecture && layers === ownLayers) return;
  const why = `it is a ${architecture} of ${layers} layers, and the source a ${shape.architecture} of ${ownLayers}`;
  throw new FaultError(recipeFaults.otherModel, { file, why });
}

/** Neither a local path nor a private repository is anybody else's business. */
async function nameOrigin(
  place: string,
  { options, model }: PureLock,
  hub: HubAccess | undefined,
  ports: ReleasePorts,
  signal: AbortSignal,
): Promise<string> {
  const name = place.startsWith(HUB_PREFIX) ? parseHubName(place) : undefined;
  if (name === undefined) return options.layoutsFrom ?? `${model.name}-GGUF`;
  const { repository, revision = '' } = name;
  const target = ports.openPublishTarget(repository, hub ?? {});
  if (!(await target.isPublic(repository, revision, signal))) return 'a private release';
  return options.layoutsFrom ?? repository;
}

/**
 * Leaves a request alone whose `--like` names a GGUF.
 * @throws FaultError otherModel
 */
export async function withLikeRelease(
  request: RunRequest,
  ports: ReleasePorts,
  signal: AbortSignal,
): Promise<RunRequest> {
  if ((request.kind !== 'release' && request.kind !== 'quantize') || !request.like) return request;
  const { path, given } = request.like;
  const folder = await asFinding([], () => openPlace(path, request.hub, ports, signal));
  const isRelease = folder !== undefined && (folder.named ?? LOCK_FILE) === LOCK_FILE;
  const lock = isRelease ? (await readExistingLock(folder))?.lock : undefined;
  if (folder === undefined || lock === undefined) return request;
  checkSameKind(lock, (await describeHeaders(request, ports, signal)).model, given);
  const entries = listLayouts(lock);
  const added = listEntries(request).filter(({ name }) =>
    entries.every((one) => one.name !== name),
  );
  const { options } = lock;
  return {
    ...withEntries(request, [...entries, ...added]),
    like: undefined,
    best: undefined,
    layoutsFrom: await nameOrigin(folder.path, lock, request.hub, ports, signal),
    tensorTypes: [...request.tensorTypes, ...options.tensorTypes],
    outputTensorType: request.outputTensorType ?? options.outputTensorType,
    tokenEmbeddingType: request.tokenEmbeddingType ?? options.tokenEmbeddingType,
    leaveOutputTensor: request.leaveOutputTensor || options.leaveOutputTensor,
    pure: request.pure || options.pure,
  };
}
