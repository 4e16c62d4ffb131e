/**
 * Looks up which version began a command, before its source is read.
 *
 *   request ──▶ its digest ──▶ DIR/.quantd/outputs.json ──▶ the request, with that version's results
 */

import { parseCompatVersion } from '../../proto/corrections.ts';
import type { OutputRecord } from '../../proto/formats/output-records.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { digestCommand } from '../core/ids/command-digest.ts';
import { readAsVersion } from './keep-earlier-reading.ts';
import { findRecordOfCommand } from './runs/output-records.ts';
import type { RunPorts } from './runs/run-ports.ts';

interface OutputLocation {
  readonly directories: readonly string[];
  /** Set if the user has named the only output. */
  readonly file?: string;
}

/** @returns ports that identify the command, so that the run records it with its outputs */
export async function applyRecordedVersion<Request extends RunRequest, Ports extends RunPorts>(
  request: Request,
  ports: Ports,
): Promise<{ readonly request: Request; readonly ports: Ports }> {
  const location = await locateOutputs(request, ports);
  if (location === undefined) return { request, ports };
  const digest = digestCommand(ports.sha256, request, location.file);
  const overwrites = 'overwrite' in request && request.overwrite;
  const record = overwrites ? undefined : await findRecord(location, digest, ports);
  // `plan` always includes a score and an mmproj file.
  const planned = { ...request, scoreChunks: undefined, mmproj: undefined } as RunRequest;
  const planDigest = digestCommand(ports.sha256, planned, location.file);
  const command = { digest, planDigest, isRecorded: record !== undefined };
  const identified = { ...ports, command };
  const compatVersion = record && parseCompatVersion(record.version);
  if (compatVersion === undefined) return { request, ports: identified };
  return {
    request: { ...request, compatVersion },
    ports: readAsVersion(compatVersion, identified),
  };
}

export async function locateOutputs(
  request: RunRequest,
  { openFolder, splitPath }: RunPorts,
): Promise<OutputLocation | undefined> {
  switch (request.kind) {
    case 'quantize':
      return { directories: [request.out] };
    case 'release': {
      // The folder is named after the model, which has not been read yet.
      const names = await openFolder(request.out)
        .list()
        .catch(() => undefined);
      const releases = names?.filter((name) => name.endsWith('-GGUF')) ?? [];
      return { directories: releases.map((name) => `${request.out}/${name}`) };
    }
    case 'convert':
    case 'imatrix':
    case 'tune': {
      if (request.out === undefined) return undefined;
      const { directory, file } = splitPath(request.out);
      return { directories: [directory], file };
    }
    default:
      return undefined;
  }
}

async function findRecord(
  { directories }: OutputLocation,
  digest: string,
  ports: RunPorts,
): Promise<OutputRecord | undefined> {
  for (const directory of directories) {
    const record = await findRecordOfCommand(directory, digest, ports);
    if (record !== undefined) return record;
  }
  return undefined;
}
