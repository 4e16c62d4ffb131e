/**
 * The messages between a joiner and a coordinator, before the joiner is a member.
 *
 *   joiner ── invite id, nonce, proof, name ──▶ coordinator
 *   joiner ◀── records, network key, or the code of a fault ──
 *
 * The handshake has proven both peer ids by then. The layout is in docs/internals/membership-format.md.
 */

import { FaultError } from '../../../proto/fault.ts';
import type { PeerId } from '../../../proto/peer/peer-messages.ts';
import { ByteReader, ByteWriter } from './byte-cursor.ts';
import type { NetworkKey } from './cluster-state.ts';
import { joinFaults } from './faults.ts';
import { cleanName, NAME_BYTES_MAX } from './names.ts';
import { RECORD_BYTES_MAX } from './records.ts';
import { INVITE_ID_BYTES, NETWORK_KEY_BYTES } from './token.ts';

export const NONCE_BYTES = 16;
const PROOF_BYTES = 32;
const VERSION = 1;
// The joiner's record and the coordinator's; members send each other the rest.
const RECORDS_MAX = 2;
const VERSION_BYTES_MAX = 64;
const CODE_BYTES_MAX = 16;
const WHY_BYTES_MAX = 512;

export interface JoinRequest {
  readonly invite: string;
  readonly nonce: Uint8Array;
  readonly proof: Uint8Array;
  readonly name: string;
  /** The joiner's version of quantd: machines of different versions do not work together. */
  readonly version: string;
}

export type JoinAnswer =
  | {
      readonly kind: 'admitted';
      readonly records: readonly Uint8Array[];
      readonly networkKey: NetworkKey;
    }
  | { readonly kind: 'refused'; readonly code: string; readonly why: string };

/** The bytes that the proof signs. It is valid only for these two peers and this invite's key. */
export function proofMessage(
  cluster: PeerId,
  joiner: PeerId,
  coordinator: PeerId,
  nonce: Uint8Array,
): Uint8Array {
  return new ByteWriter()
    .text('quantd-join-1')
    .text(cluster)
    .text(joiner)
    .text(coordinator)
    .fixed(nonce, NONCE_BYTES)
    .finish();
}

export function encodeJoinRequest(request: JoinRequest): Uint8Array {
  return new ByteWriter()
    .u8(VERSION)
    .fixed(Uint8Array.fromHex(request.invite), INVITE_ID_BYTES)
    .fixed(request.nonce, NONCE_BYTES)
    .fixed(request.proof, PROOF_BYTES)
    .text(request.name)
    .text(request.version)
    .finish();
}

/** @throws FaultError `badAnswer` if it is not a request */
export function decodeJoinRequest(bytes: Uint8Array): JoinRequest {
  const reader = new ByteReader(bytes, badMessage);
  if (reader.u8() !== VERSION) throw reader.fail('it has a different version');
  const invite = reader.fixed(INVITE_ID_BYTES).toHex();
  const nonce = reader.fixed(NONCE_BYTES);
  const proof = reader.fixed(PROOF_BYTES);
  const name = cleanName(reader.text(NAME_BYTES_MAX));
  const version = cleanName(reader.text(VERSION_BYTES_MAX));
  reader.end();
  return { invite, nonce, proof, name, version };
}

export function encodeJoinAnswer(answer: JoinAnswer): Uint8Array {
  const writer = new ByteWriter().u8(VERSION);
  if (answer.kind === 'refused') {
    return writer.u8(0).text(answer.code).text(answer.why.slice(0, 120)).finish();
  }
  writer.u8(1).u32(answer.networkKey.epoch).fixed(answer.networkKey.key, NETWORK_KEY_BYTES);
  writer.u8(answer.records.length);
  for (const record of answer.records) writer.sized(record);
  return writer.finish();
}

/** @throws FaultError `badAnswer` */
export function decodeJoinAnswer(bytes: Uint8Array): JoinAnswer {
  const reader = new ByteReader(bytes, badMessage);
  if (reader.u8() !== VERSION) throw reader.fail('it has a different version');
  if (reader.u8() === 0) {
    const code = reader.text(CODE_BYTES_MAX);
    const why = cleanName(reader.text(WHY_BYTES_MAX));
    reader.end();
    return { kind: 'refused', code, why };
  }
  const networkKey = { epoch: reader.u32(), key: reader.fixed(NETWORK_KEY_BYTES) };
  const count = reader.u8();
  if (count > RECORDS_MAX) throw reader.fail(`it has ${count} records`);
  const records = Array.from({ length: count }, () => reader.sized(RECORD_BYTES_MAX));
  reader.end();
  return { kind: 'admitted', records, networkKey };
}

function badMessage(why: string): FaultError {
  return new FaultError(joinFaults.badAnswer, { why });
}
