/** Finds the directories and files that a command writes to. */

import type { RunRequest } from '../../../proto/requests/requests.ts';
import type { OutputsRequest } from '../../core/run/outputs.ts';
import type { Destination } from '../../core/run/run-spec.ts';
import type { RunPorts } from './run-ports.ts';

type PathPorts = Pick<RunPorts, 'splitPath'>;

export function findDestination(request: OutputsRequest, { splitPath }: PathPorts): Destination {
  const outDir = request.kind === 'convert' ? splitPath(request.out).directory : request.out;
  return { outDir, isRelease: false };
}

/** A release has a folder of its own below `out`, named after its model. */
export function releaseDestination(out: string, name: string): Destination {
  return { outDir: `${out}/${name}-GGUF`, isRelease: true };
}

/** The only output of a command whose `--out` names a file. */
export function findNamedOutput(
  request: RunRequest,
  { splitPath }: PathPorts,
): ReturnType<RunPorts['splitPath']> | undefined {
  const isNamed =
    request.kind === 'convert' || request.kind === 'imatrix' || request.kind === 'tune';
  return isNamed && request.out !== undefined ? splitPath(request.out) : undefined;
}

/** The directories that may have outputs of a command whose source has not been read. */
export async function listOutputDirectories(
  request: RunRequest,
  ports: RunPorts,
): Promise<string[]> {
  if (request.kind === 'quantize') return [request.out];
  if (request.kind === 'release') {
    const names = (await ports.openFolder(request.out).list()) ?? [];
    return names.filter((name) => name.endsWith('-GGUF')).map((name) => `${request.out}/${name}`);
  }
  const named = findNamedOutput(request, ports);
  return named === undefined ? [] : [named.directory];
}
