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
import { updateFaults } from '../../core/release/update/faults.ts';
import { describeHeaders } from '../inputs/open-layout.ts';
import { checkVisibility } from '../publish/visibility.ts';
import {
  openHubRelease,
  readRepositoryRecord,
  writeRepositoryRecord,
} from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding, readWhole } from '../release/release-documents.ts';
import { releaseDestination } from '../runs/output-paths.ts';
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
  const { name } = await describeHeaders(request, ports, drain);
  const { outDir } = releaseDestination(request.out, name);
  const repository = wanted.repository?.replaceAll(MODEL_PLACEHOLDER, name) ?? '';
  const publishing = { ...wanted, repository };
  await checkRepository(request, outDir, publishing, ports, drain);
  await withOneEnd(report, ports.clock, async (tell) => {
    const postponed = await make(request, tell, publishing.deleteUploaded === true);
    if (request.dryRun) return;
    const isLast = postponed.length === 0;
    await upload({ outDir, publishing, hub: request.hub, isLast }, ports, tell, drain);
    await addBatches({ ...request, publish: publishing }, outDir, postponed, ports, tell, drain);
  });
}

/** Finds before hours of work what would stop the upload. @throws FaultError noToken, otherVisibility, published */
async function checkRepository(
  { hub: access, overwrite, dryRun }: ReleaseRequest,
  outDir: string,
  publishing: Publishing & { readonly repository: string },
  ports: UpdatePorts,
  signal: AbortSignal,
): Promise<void> {
  const target = ports.openPublishTarget(publishing.repository, access ?? {});
  if (access?.token === undefined) throw new FaultError(publishFaults.noToken);
  const hub = await openHubRelease(target, ports.sha256, signal);
  if (hub === undefined) return;
  const { repository: file } = target;
  checkVisibility(file, publishing, hub.state);
  if (hub.lockDigest === undefined) return;
  const local = await asFinding([], () => ports.openRelease(outDir));
  const own = local && (await readWhole(local, LOCK_FILE, LOCK_BYTES_MAX, []));
  const record = await readRepositoryRecord(outDir, ports);
  if (own !== undefined && hex(ports.sha256(own)) === hub.lockDigest) {
    // A crash may have come between the commit and its record.
    if (!dryRun) await writeRepositoryRecord(outDir, target, hub.lockDigest, ports);
  } else if (!overwrite && (own === undefined || record?.lock !== hub.lockDigest)) {
    const hint = updateFaults.published.hint.replace('ORG/NAME', file);
    throw new FaultError(updateFaults.published, { file, hint });
  }
}
