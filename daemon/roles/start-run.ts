/** Dispatches each request to the role that executes it. */

import type { Report } from '../../proto/events/events.ts';
import type { Notify } from '../../proto/events/notices.ts';
import { FaultError } from '../../proto/fault.ts';
import { isTrial } from '../../proto/formats/run-record.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { SourceModified, SourceTouched } from '../../proto/source-changed.ts';
import type { TuningTools } from '../ports/tuning.ts';
import { type GuestPorts, Offloading } from './guests/offloading.ts';
import { fetchMatrices } from './inputs/fetch-matrices.ts';
import { withLayout } from './inputs/open-layout.ts';
import { convertAdapter } from './lora/convert-adapter.ts';
import { withoutUnverified } from './proof/quarantine.ts';
import { type PublishPorts, publish } from './publish/publish.ts';
import { release } from './release/release.ts';
import type { ReleasePorts } from './release/release-ports.ts';
import { isGgufRequest, rewriteGguf } from './runs/rewrite-gguf.ts';
import { runCommand } from './runs/run.ts';
import { scoreRun } from './score/score-run.ts';
import { runFaults } from './shared/faults.ts';
import { Progress } from './shared/progress.ts';
import { tuneRun } from './tune/tune-run.ts';
import { discardUnfinished } from './unfinished-outputs.ts';
import { withLikeRelease } from './update/like-release.ts';
import { type Make, makeAndPublish } from './update/make-and-publish.ts';
import { update } from './update/update.ts';
import { type ReproducePorts, reproduce } from './verify/reproduce.ts';
import { type VerifyPorts, verifyRelease } from './verify/verify-release.ts';

export type StartPorts = ReleasePorts &
  VerifyPorts &
  ReproducePorts &
  PublishPorts &
  GuestPorts &
  TuningTools;

// Each costs one hash of the touched files. A backup program may touch them every night of a long run.
const TOUCHES_MAX = 20;

// Other kinds take no guests; in particular `reproduce` must not depend on anyone's attestation.
const WITH_GUESTS: readonly RunRequest['kind'][] = ['quantize', 'imatrix', 'release'];

/**
 * Resolves when the run has made everything.
 * @throws FaultError if the run cannot finish; the same request resumes it
 */
export async function startRun(
  asked: RunRequest,
  own: StartPorts,
  report: Report,
  drain: AbortSignal,
): Promise<void> {
  const { guestAccess } = own;
  const onNotice: Notify = (text, kind) => report({ type: 'notice', text, ...(kind && { kind }) });
  try {
    const progress = new Progress(own.clock, report);
    // Only the opening of sources gets it, so that it becomes part of no key or file.
    const { workingDirectory, ...wanted } = { workingDirectory: undefined, ...asked };
    const { request: fetched, openFile } = await fetchMatrices(wanted, own, progress, drain);
    const openSource: StartPorts['openSource'] = (source, options) =>
      own.openSource(source, { signal: drain, ...options, workingDirectory, notify: onNotice });
    const ports = { ...own, openFile, openSource };
    const request = await withLayout(
      await withLikeRelease(fetched, ports, drain),
      ports,
      onNotice,
      drain,
    );
    const start = (used: StartPorts): Promise<void> =>
      resumeIfTouched(onNotice, () => carryOut(request, used, report, drain));
    if (guestAccess !== undefined && WITH_GUESTS.includes(request.kind)) {
      const offloading = new Offloading({ ...ports, guestAccess, onNotice });
      await offloading.carry(() => start({ ...ports, offloading }));
    } else await start(ports);
  } catch (error) {
    // The parts hold no wrong block, so a failure to delete them must not hide the real fault.
    if (error instanceof SourceModified && !isTrial(asked))
      await discardUnfinished(asked, own).catch(() => undefined);
    // A read from a disk or hub that was cancelled throws the signal's own reason.
    if (!drain.aborted || error instanceof FaultError) throw error;
    throw new FaultError(runFaults.interrupted, {}, { cause: error });
  }
}

async function resumeIfTouched(
  onNotice: (text: string) => void,
  run: () => Promise<void>,
): Promise<void> {
  for (let touches = 0; ; touches++) {
    try {
      return await run();
    } catch (error) {
      if (!(error instanceof SourceTouched) || touches === TOUCHES_MAX) throw error;
      onNotice(`${error.detail.file} has been touched: checking it again, and resuming`);
    }
  }
}

async function carryOut(
  ...[request, ports, report, drain]: Parameters<typeof startRun>
): Promise<void> {
  if (request.kind === 'release') {
    const make: Make = (once, tell, inBatches) => release(once, ports, tell, drain, { inBatches });
    await makeAndPublish(request, make, ports, report, drain);
  } else if (request.kind === 'update') await update(request, ports, report, drain);
  else if (request.kind === 'reproduce') await reproduce(request, ports, report, drain);
  else if (request.kind === 'verify') await verifyRelease(request, ports, report, drain);
  else if (request.kind === 'publish') await publish(request, ports, report, drain);
  else if (request.kind === 'score')
    await scoreRun(
      request,
      { ...withoutUnverified(ports), network: ports.network() },
      report,
      drain,
    );
  else if (request.kind === 'tune')
    await tuneRun(
      request,
      { ...withoutUnverified(ports), network: ports.network() },
      report,
      drain,
    );
  else if (isGgufRequest(request)) await rewriteGguf(request, ports, report, drain);
  else if (request.kind === 'convert' && request.adapterOnly)
    await convertAdapter(request, ports, report, drain);
  else await runCommand(request, ports, report, drain);
}
