/** Reads the release that a folder already contains, and adjusts the request to it. */

import type { Report } from '../../../proto/events/events.ts';
import { LOCK_BYTES_MAX, LOCK_FILE, type LockFile } from '../../../proto/formats/lockfile.ts';
import type { QuantizeRequest } from '../../../proto/requests/requests.ts';
import { withKept } from '../../core/release/added-types.ts';
import { isFlatPart } from '../../core/release/card/card-rows.ts';
import { readLock } from '../../core/release/read-lock.ts';
import type { Clock } from '../../ports/index.ts';
import type { ReleaseFolder } from '../../ports/release.ts';
import { asFinding, readWhole } from './release-documents.ts';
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
  { openRelease, clock }: ExistingPorts,
  report: Report,
): Promise<{
  readonly request: QuantizeRequest;
  readonly lockFile?: LockFile;
  readonly files?: ReadonlySet<string>;
}> {
  const folder = await asFinding([], () => openRelease(outDir));
  if (folder === undefined) return { request: withLayout(asked, []) };
  const here = await folder.list();
  const found = await readExistingLock(folder);
  if (found === undefined) return { request: withLayout(asked, here) };
  const unread = { network: undefined, clock };
  const left = await asFinding([], () => readRemoteOutputs(folder, unread, found));
  const all = [...here, ...(left ?? []).map(({ output }) => output)];
  // A run that was stopped may be rebuilding one of them.
  const files = new Set(all.map(({ file }) => file.replace(/\.part$/, '')));
  const { lock } = found;
  const wanted = lock.calibration === undefined ? asked : { ...asked, calibration };
  const staying = replaceTypes ? new Set<string>() : files;
  const { request, kept } = withKept(withLayout(wanted, all), { lock, outDir, files: staying });
  if (kept.length > 0) {
    const text = `the release keeps ${kept.join(', ')}; to remove a type, delete its file first`;
    report({ type: 'notice', text });
  }
  return { request, lockFile: found, files };
}

/** Parts in a flat layout stay flat, or they would be built and published twice. */
function withLayout(
  { partFolders = true, ...request }: QuantizeRequest,
  files: readonly { readonly file: string }[],
): QuantizeRequest {
  return partFolders && !files.some(isFlatPart) ? { ...request, partFolders } : request;
}
