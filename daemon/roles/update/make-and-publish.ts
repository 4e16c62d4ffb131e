/**
 * Makes a release and uploads it, in batches if the disk is too small.
 *
 *   checks of the repository ──▶ first batch ──▶ upload, delete ──▶ update.ts adds the other batches
 */

import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import { LOCK_BYTES_MAX, LOCK_FILE } from '../../../proto/formats/lockfile.ts';
import { MODEL_PLACEHOLDER, type Publishing } from '../../../proto/requests/publishing.ts';
import type { ReleaseRequest } from '../../../proto/requests/requests.ts';
import { hex } from '../../core/ids/unit-id.ts';
import type { Entry } from '../../core/release/update/change-types.ts';
import { describeHeaders } from '../inputs/open-layout.ts';
import { checkRepository } from '../publish/check-repository.ts';
import {
  openHubRelease,
  readRepositoryRecord,
  writeRepositoryRecord,
} from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding, readWhole } from '../release/release-documents.ts';
import { releaseDestination } from '../runs/output-paths.ts';
import type { Origin } from '../shared/source-origin.ts';
import { addBatches } from './update.ts';
import { type UpdatePorts, upload, withOneEnd } from './upload.ts';

/** Makes the folder, here or on other machines. @returns the entries that are left for later batches */
export type Make = (
  request: ReleaseRequest,
  report: Report,
  inBatches: boolean,
) => Promise<readonly Entry[]>;

/** Without `publish` in the request it only makes the folder. */
export async function makeAndPublish(
  asked: ReleaseRequest,
  make: Make,
  ports: UpdatePorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const { publish: wanted, ...request } = asked;
  if (wanted === undefined) return void (await make(request, report, false));
  const { name, origin } = await describeHeaders(request, ports, drain);
  const { outDir } = releaseDestination(request.out, name);
  const repository = wanted.repository?.replaceAll(MODEL_PLACEHOLDER, name) ?? '';
  const publishing = { ...wanted, repository };
  const replaces = await checkEarly(request, { outDir, origin, publishing }, ports, drain);
  await withOneEnd(report, ports.clock, async (tell) => {
    const postponed = await make(request, tell, publishing.deleteUploaded === true);
    if (request.dryRun) return;
    const isLast = postponed.length === 0;
    await upload({ outDir, publishing, hub: request.hub, isLast, replaces }, ports, tell, drain);
    await addBatches({ ...request, publish: publishing }, outDir, postponed, ports, tell, drain);
  });
}

interface Planned {
  readonly outDir: string;
  readonly origin: Origin;
  readonly publishing: Publishing & { readonly repository: string };
}

/**
 * Finds before hours of work what would stop the upload.
 * @returns the lockfile on the hub that `--overwrite` replaces; one that arrives later is a conflict
 */
async function checkEarly(
  { hub: access, overwrite, dryRun }: ReleaseRequest,
  { outDir, origin, publishing }: Planned,
  ports: UpdatePorts,
  signal: AbortSignal,
): Promise<string | undefined> {
  const target = ports.openPublishTarget(publishing.repository, access ?? {});
  if (access?.token === undefined) throw new FaultError(publishFaults.noToken);
  const hub = await openHubRelease(target, ports.sha256, signal);
  if (hub === undefined) return undefined;
  const local = await asFinding([], () => ports.openRelease(outDir));
  const own = local && (await readWhole(local, LOCK_FILE, LOCK_BYTES_MAX, []));
  const lockDigest = own && hex(ports.sha256(own));
  // A folder without its lockfile would make a release that lacks the published types.
  const record = own && (await readRepositoryRecord(outDir, ports));
  const replaces = overwrite ? hub.lockDigest : undefined;
  const wanted = { ...publishing, lockDigest, sources: { source: origin }, replaces };
  await checkRepository(target, { record, hub, wanted }, signal);
  // A crash may have come between the commit and its record.
  if (!dryRun && lockDigest !== undefined && lockDigest === hub.lockDigest)
    await writeRepositoryRecord(outDir, target, lockDigest, ports);
  return replaces;
}
