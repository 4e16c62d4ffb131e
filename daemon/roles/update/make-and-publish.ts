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
import type { Digests } from '../../core/release/plan-commit.ts';
import { type Entry, listEntries } from '../../core/release/update/change-types.ts';
import { describeHeaders } from '../inputs/open-layout.ts';
import { readExistingLock } from '../release/existing-release.ts';
import { listWrittenFiles } from '../release/guarded-folder.ts';
import { openHubRelease, readSeen, writeSeen } from '../release/hub-release.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding, readWhole } from '../release/release-documents.ts';
import { releaseDestination } from '../runs/output-paths.ts';
import type { Origin } from '../shared/source-origin.ts';
import { addBatches } from './update.ts';
import { planEarly, type UpdatePorts, upload, withOneEnd } from './upload.ts';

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
  const agreed = await checkEarly(
    request,
    { outDir, name, origin, publishing },
    ports,
    report,
    drain,
  );
  await withOneEnd(report, ports.clock, async (tell) => {
    const postponed = await make(request, tell, publishing.deleteUploaded === true);
    if (request.dryRun) return;
    const isLast = postponed.length === 0;
    await upload({ outDir, publishing, hub: request.hub, isLast, agreed }, ports, tell, drain);
    await addBatches({ ...request, publish: publishing }, outDir, postponed, ports, tell, drain);
  });
}

interface Planned {
  readonly outDir: string;
  readonly name: string;
  readonly origin: Origin;
  readonly publishing: Publishing & { readonly repository: string };
}

/** @returns what `--overwrite` replaces; a change that arrives later is a conflict */
async function checkEarly(
  request: ReleaseRequest,
  { outDir, name, origin, publishing }: Planned,
  ports: UpdatePorts,
  report: Report,
  signal: AbortSignal,
): Promise<Digests> {
  const { hub: access, overwrite, dryRun } = request;
  const target = ports.openPublishTarget(publishing.repository, access ?? {});
  if (access?.token === undefined) throw new FaultError(publishFaults.noToken);
  const hub = await openHubRelease(target, ports.sha256, signal);
  const local = await asFinding([], () => ports.openRelease(outDir));
  const own = local && (await readWhole(local, LOCK_FILE, LOCK_BYTES_MAX, []));
  const seen = await readSeen(outDir, target, ports);
  // A crash may have come between the commit and its record. A folder without its lockfile continues nothing.
  const isPublished = own !== undefined && ports.sha256(own).toHex() === hub?.lockDigest;
  const lock = isPublished ? hub?.lockDigest : own && seen.lock;
  if (isPublished && !dryRun && seen.lock !== lock)
    await writeSeen(outDir, target, { lock }, ports);
  const files = [
    ...listWrittenFiles(local && (await readExistingLock(local))),
    ...listEntries(request).map((entry) => `${name}-${entry.name}.gguf`),
  ];
  const place = { outDir, target, hub, seen: hub && { ...seen, lock } };
  const upcoming = { ...place, publishing, files, origins: { source: origin }, overwrite };
  const { agreed, fault } = await planEarly(upcoming, ports, report, signal);
  if (fault !== undefined) throw fault;
  return agreed;
}
