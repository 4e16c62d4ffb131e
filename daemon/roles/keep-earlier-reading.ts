/**
 * Repeats a command of 0.6.0 or earlier whose source is now read differently, or refused.
 *
 * Those versions did not record their commands, so a run can recognize their outputs only after it has read its
 * source. It first reads the source as of today, and starts again if that ends in a `NewRefusal` and the outputs are
 * an earlier version's.
 *
 * Frozen: later versions are looked up by recorded-version.ts.
 */

import { ALL_CORRECTIONS, type CompatVersion, compatVersionOf } from '../../proto/corrections.ts';
import { FaultError } from '../../proto/fault.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { NewRefusal } from '../core/lora/faults.ts';
import { type ExistingPorts, existingCompatVersion } from './release/existing-release.ts';
import { compatVersionOfFile, keepEarlierResults } from './runs/compat-version.ts';
import { findDestination, releaseDestination } from './runs/output-paths.ts';
import type { RunPorts } from './runs/run-ports.ts';
import { readHeaders, withSession } from './runs/session.ts';

type VersionPorts = RunPorts & ExistingPorts;

// Each of these accepted sources that the next version refuses.
const EARLIER_READERS = ['0.6.0', '0.5.0'] as const;

/** Ports that open adapters as the given version did. */
export function readAsVersion<Ports extends RunPorts>(
  compatVersion: CompatVersion | undefined,
  ports: Ports,
): Ports {
  const openSource: RunPorts['openSource'] = (source, options) =>
    ports.openSource(source, { compatVersion, ...options });
  return { ...ports, openSource };
}

export async function keepEarlierReading<Ports extends VersionPorts>(
  request: RunRequest,
  ports: Ports,
  drain: AbortSignal,
  run: (request: RunRequest, ports: Ports) => Promise<void>,
): Promise<void> {
  const findVersion = async (): Promise<CompatVersion | undefined> => {
    for (const reader of EARLIER_READERS) {
      try {
        return await findEarlierVersion(request, reader, ports, drain);
      } catch (error) {
        if (!(error instanceof FaultError) || drain.aborted) throw error;
      }
    }
    return undefined;
  };
  // A lockfile names its version, so nothing has to be tried.
  if (request.kind === 'reproduce' || (request.kind === 'verify' && request.source !== undefined)) {
    return await run(request, readAsVersion(await findVersion(), ports));
  }
  try {
    await run(request, ports);
  } catch (error) {
    const compatVersion = error instanceof NewRefusal ? await findVersion() : undefined;
    if (compatVersion === undefined) throw error;
    const earlier = { ...request, compatVersion };
    await run(earlier, readAsVersion(compatVersion, ports));
  }
}

async function findEarlierVersion(
  request: RunRequest,
  reader: CompatVersion,
  ports: VersionPorts,
  drain: AbortSignal,
): Promise<CompatVersion | undefined> {
  const { kind } = request;
  if (kind === 'verify' || kind === 'reproduce')
    return await existingCompatVersion(request.release, ports);
  if ((kind === 'convert' || kind === 'imatrix') && request.out !== undefined) {
    const { directory, file } = ports.splitPath(request.out);
    return await compatVersionOfFile({ request, outDir: directory, ports }, file);
  }
  if ((kind !== 'quantize' && kind !== 'release') || request.overwrite) return undefined;

  // The names of the outputs depend on the model.
  const command = { ...request, kind: 'quantize', dryRun: true } as const;
  const silent = { ports, report: () => undefined, drain };
  return await withSession({ ...command, compatVersion: reader }, silent, async (session) => {
    const headers = await readHeaders(session);
    const own = findDestination(command, headers, session.source, ports);
    const destination =
      kind === 'release' ? releaseDestination(request.out, headers.name, own.previousNames) : own;
    const locked =
      kind === 'release' ? await existingCompatVersion(destination.outDir, ports) : undefined;
    const latest = { ...headers, corrections: ALL_CORRECTIONS };
    const kept = await keepEarlierResults(
      { ...session, request: command },
      command,
      latest,
      destination,
      locked,
    );
    return compatVersionOf(kept.corrections);
  });
}
