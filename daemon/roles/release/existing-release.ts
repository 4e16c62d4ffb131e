/** Reads the release that a folder already contains, and adjusts the request to it. */

import { shellWord } from '../../../proto/encoding/escape.ts';
import { FaultError } from '../../../proto/fault.ts';
import {
  LOCK_BYTES_MAX,
  LOCK_FILE,
  type LockFile,
  type PureLock,
} from '../../../proto/formats/lockfile.ts';
import type { QuantizeRequest, ReleaseRequest } from '../../../proto/requests/requests.ts';
import { withDefaultFile } from '../../core/recipe/best.ts';
import { withKept } from '../../core/release/added-types.ts';
import { isFlatPart } from '../../core/release/card/card-rows.ts';
import { readLock } from '../../core/release/read-lock.ts';
import type { Clock } from '../../ports/index.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import type { RunContext } from '../runs/run-ports.ts';
import { outputFaults } from '../shared/faults.ts';
import type { EarlierRelease } from './carry/earlier-release.ts';
import {
  type HubPorts,
  openHubRelease,
  openRecordedTarget,
  readRepositoryRecord,
} from './hub-release.ts';
import { asFinding, readWhole } from './release-documents.ts';
import { explainOtherGpu } from './release-gpu.ts';
import { readRemoteOutputs } from './remote-outputs.ts';

export interface ExistingPorts {
  readonly openRelease: (path: string) => Promise<ReleaseFolder>;
  readonly clock: Clock;
}

export async function readExistingLock(folder: ReleaseFolder): Promise<LockFile | undefined> {
  const bytes = await readWhole(folder, LOCK_FILE, LOCK_BYTES_MAX, []);
  return bytes && (await asFinding([], () => readLock(bytes)));
}

interface Into {
  readonly outDir: string;
  readonly replaceTypes?: boolean | undefined;
  /** That of the command, even if its own types need none: the other files of a release may. */
  readonly calibration: QuantizeRequest['calibration'];
}

/** @throws FaultError otherOptions */
export async function joinExisting(
  asked: QuantizeRequest,
  { outDir, replaceTypes, calibration }: Into,
  ports: ExistingPorts & HubPorts,
  { report, drain }: RunContext,
): Promise<{
  readonly request: QuantizeRequest;
  readonly lockFile?: LockFile;
  /** The files in the folder or on other machines, finished or not. */
  readonly here?: ReadonlySet<string>;
  /** Set if outputs may be only on the hub. */
  readonly earlier?: EarlierRelease;
}> {
  const { openRelease, clock } = ports;
  const folder = await asFinding([], () => openRelease(outDir));
  if (folder === undefined) return { request: withLayout(withDefaultFile(asked), []) };
  const here = await folder.list();
  const found = await readExistingLock(folder);
  if (found === undefined) return { request: withLayout(withDefaultFile(asked), here) };
  const unread = { network: undefined, clock };
  const left = await asFinding([], () => readRemoteOutputs(folder, unread, found));
  const all = [...here, ...(left ?? []).map(({ output }) => output)];
  // A run that was stopped may be rebuilding one of them.
  const files = new Set(all.map(({ file }) => file.replace(/\.part$/, '')));
  const { lock } = found;
  const wanted = lock.calibration === undefined ? asked : { ...asked, calibration };
  // A publisher deletes uploaded files to free the disk, not to remove their types.
  const record = await readRepositoryRecord(outDir, ports);
  const uploaded = record ? lock.outputs.filter(({ file }) => !files.has(file)) : [];
  const staying = new Set(replaceTypes ? [] : [...files, ...uploaded.map(({ file }) => file)]);
  const laidOut = withLayout(wanted, [...all, ...uploaded]);
  const { request, kept } = withKept(laidOut, { lock, outDir, files: staying });
  if (kept.length > 0) {
    const text = `the release keeps ${kept.join(', ')}; quantd update --remove removes a type`;
    report({ type: 'notice', text });
  }
  const joined = { request: withDefaultFile(request), lockFile: found, here: files };
  if (record === undefined || uploaded.length === 0 || asked.overwrite || replaceTypes)
    return joined;
  const hub = await openHubRelease(
    openRecordedTarget(record, asked.hub, ports),
    ports.sha256,
    drain,
  );
  return { ...joined, earlier: { lockFile: found, outDir, local: folder, hub } };
}

/** Parts in a flat layout stay flat, or they would be built and published twice. */
function withLayout(
  { partFolders = true, ...request }: QuantizeRequest,
  files: readonly { readonly file: string }[],
): QuantizeRequest {
  return partFolders && !files.some(isFlatPart) ? { ...request, partFolders } : request;
}

/** If a file of the folder's release is in the way, the error names the command that would keep its tensors. */
export function explainConflict(
  error: unknown,
  request: ReleaseRequest,
  existing: PureLock | undefined,
  outDir: string,
): unknown {
  const explained = explainOtherGpu(error, request, existing);
  const { otherPlan } = outputFaults;
  if (explained !== error || !(error instanceof FaultError) || existing === undefined)
    return explained;
  if (error.kind.code !== otherPlan.code || error.detail.hint !== undefined) return error;
  const hint = `quantd update ${shellWord(outDir)} keeps the tensors while the weights are the same; to make all files again, add --overwrite`;
  return new FaultError(otherPlan, { ...error.detail, hint }, { cause: error });
}
