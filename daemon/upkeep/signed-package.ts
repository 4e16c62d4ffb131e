/** Writes and checks the cluster owner's answer of proto/peer/package-request.ts. */

import { joinBytes } from '../../proto/encoding/bytes.ts';
import { FaultError } from '../../proto/fault.ts';
import {
  type PackageHeader,
  packageHeader,
  signedPackage,
} from '../../proto/peer/package-request.ts';
import type { PeerId } from '../../proto/peer/peer-messages.ts';
import { cryptography } from '../adapters/disk/cryptography.ts';
import { cleanName } from '../core/membership/names.ts';
import { publicKeyOf } from '../core/membership/peer-id.ts';
import type { Identity } from '../ports/index.ts';
import { upgradeFaults } from './faults.ts';

export interface VersionedPackage {
  readonly version: string;
  readonly bytes: Uint8Array;
}

const NEWLINE = 0x0a;
const REFUSAL_CHARACTERS_MAX = 200;

export function signPackage({ version, bytes }: VersionedPackage, owner: Identity): Uint8Array {
  const signature = owner.sign(signedPackage(version, cryptography.sha256(bytes).toHex())).toHex();
  return joinBytes([encodeHeader({ version, signature }), bytes]);
}

export function encodeHeader(header: PackageHeader): Uint8Array {
  return new TextEncoder().encode(`${JSON.stringify(header)}\n`);
}

/** @throws FaultError unless the cluster owner has signed these bytes as this version */
export function openPackage(answer: Uint8Array, owner: PeerId): VersionedPackage {
  const end = answer.indexOf(NEWLINE) + 1;
  const header = decodeHeader(answer.subarray(0, end));
  if ('refusal' in header) {
    const why = cleanName(header.refusal, REFUSAL_CHARACTERS_MAX);
    throw new FaultError(upgradeFaults.noPackage, { why });
  }
  const { version, signature } = header;
  const bytes = answer.subarray(end);
  const signed = signedPackage(version, cryptography.sha256(bytes).toHex());
  if (
    cryptography.verify(
      publicKeyOf(owner) ?? new Uint8Array(),
      signed,
      Uint8Array.fromHex(signature),
    )
  )
    return { version, bytes };
  throw new FaultError(upgradeFaults.notSigned);
}

function decodeHeader(line: Uint8Array): PackageHeader {
  try {
    return packageHeader.parse(JSON.parse(new TextDecoder().decode(line)));
  } catch (cause) {
    throw new FaultError(upgradeFaults.notSigned, {}, { cause });
  }
}
