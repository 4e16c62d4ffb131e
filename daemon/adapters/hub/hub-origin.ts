/**
 * Downloads parts of a repository's files for the run of another machine.
 *
 *   the origin in a lease ──▶ openHubOrigin ──▶ reader of byte ranges, which stores nothing
 *
 * The lease comes from another machine, so this one downloads only from the hub that its own
 * user has named (or the public one): no coordinator can make it send requests inside its own
 * network. It also accepts only files with the digest in the lease. The token is the
 * user's own. Read next: hub-repository.ts, docs/hub.md.
 */

import { exitCodes, FaultError, type FaultKind } from '../../../proto/fault.ts';
import type { HubName } from '../../../proto/hub-name.ts';
import type { SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';
import type { HubAccess } from '../../../proto/requests/requests.ts';
import type { Bandwidth } from '../../ports/bandwidth.ts';
import { hubFaults } from './hub-faults.ts';
import type { HubFile } from './hub-file.ts';
import { type HubRepository, readInto } from './hub-repository.ts';
import type { HubTransport } from './hub-transport.ts';
import { transportOf } from './open-hub.ts';
import { openHubRepository } from './open-repository.ts';

const hubOriginFaults = {
  otherHub: {
    code: 'QD-6803',
    exit: exitCodes.usage,
    what: 'the run uses a hub that this machine may not use',
    remedies: [
      inTerminal('on that machine: quantd join --hub-url URL'),
      step('use the same hub on both machines'),
    ],
  },
  otherFile: {
    code: 'QD-6804',
    exit: exitCodes.mismatch,
    what: 'the hub has a different file than the run expects',
    remedies: [
      inTerminal('check --hub-url of both machines'),
      step('use the same hub on both machines'),
    ],
  },
} as const satisfies Record<string, FaultKind>;

interface AskedFile {
  readonly file: string;
  /** SHA-256, lower-case hex. */
  readonly fileDigest: string;
}

/** @throws FaultError QD-6803, QD-25xx */
export async function openHubOrigin(
  origin: SourceOrigin,
  access: HubAccess,
  signal: AbortSignal,
  bandwidth?: Bandwidth,
): Promise<{
  read(file: AskedFile, offset: number, into: Uint8Array, signal?: AbortSignal): Promise<void>;
}> {
  const transport = transportFor(origin, access, bandwidth);
  const repository = await openHubRepository(transport, { revision: origin.commit }, signal);
  return {
    read: async (asked, offset, into, stop) =>
      readInto(repository, wantedFile(repository, asked, offset + into.length), offset, into, stop),
  };
}

/** @throws FaultError QD-6803 */
export function transportFor(
  origin: SourceOrigin,
  access: HubAccess,
  bandwidth?: Bandwidth,
): HubTransport {
  const transport = transportOf(origin.repository, access, bandwidth);
  if (transport.hubUrl === origin.hubUrl) return transport;
  const why = `${origin.hubUrl}, but this machine downloads from ${transport.hubUrl}`;
  throw new FaultError(hubOriginFaults.otherHub, { why });
}

export function withoutToken({ token, login, ...access }: HubAccess): HubAccess {
  return access;
}

const CLOSED: ReadonlySet<FaultKind> = new Set([
  ...[hubFaults.repositoryMissing, hubFaults.tokenWanted],
  ...[hubFaults.licenceNotAccepted, hubFaults.forbidden],
]);

/** Whether the hub gives a repository's weights to anybody. @throws FaultError QD-25xx if that cannot be determined */
export async function isPublic(name: HubName, access: HubAccess): Promise<boolean> {
  const transport = transportOf(name.repository, withoutToken(access));
  try {
    const { commit, files } = await openHubRepository(transport, name);
    const weights = [...files.keys()].find((file) =>
      /\.(safetensors|gguf)$|(^|\/)pytorch_model.*\.bin$/.test(file),
    );
    await transport.head(commit, name.file ?? weights ?? 'config.json', undefined);
    return true;
  } catch (error) {
    if (error instanceof FaultError && CLOSED.has(error.kind)) return false;
    throw error;
  }
}

function wantedFile(
  repository: HubRepository,
  { file, fileDigest }: AskedFile,
  end: number,
): HubFile {
  // The run's checkpoint may be in a folder of the repository, which its names leave out.
  const isInFolder = (each: HubFile): boolean =>
    each.sha256 === fileDigest && each.file.endsWith(`/${file}`);
  const named = repository.files.get(file);
  const inFolder =
    named?.sha256 === fileDigest ? undefined : [...repository.files.values()].find(isInFolder);
  const found = inFolder ?? repository.file(file);
  // For small files outside of LFS the hub lists no SHA-256.
  const isOther = found.sha256 !== undefined && found.sha256 !== fileDigest;
  if (isOther || end > found.bytes) {
    const why = isOther
      ? `SHA-256 ${found.sha256}, expected ${fileDigest}`
      : `${found.bytes} bytes`;
    throw new FaultError(hubOriginFaults.otherFile, { file, why });
  }
  return found;
}
