/**
 * Signs and verifies membership records, the cluster owner's statements about members.
 *
 *   MemberRecord ──▶ sealRecord ──▶ bytes ──▶ openRecord ──▶ MemberRecord   (read next: roster.ts)
 *
 * The cluster's name is its owner's peer id, which contains a public key: whoever knows the name can
 * check every record, wherever it comes from. The layout is in docs/internals/membership-format.md.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { MemberRole, PeerId } from '../../../proto/peer/peer-messages.ts';
import { assert } from '../../util/assert.ts';
import { ByteReader, ByteWriter } from './byte-cursor.ts';
import { recordFaults } from './faults.ts';
import { cleanName, NAME_BYTES_MAX } from './names.ts';
import { PUBLIC_KEY_BYTES, peerIdOf, publicKeyOf } from './peer-id.ts';
import { readRole, writeRole } from './roles.ts';
import { INVITE_ID_BYTES, keyOf } from './token.ts';

/** For the cluster owner itself, which needed no invite. */
export const NO_INVITE: string = '00'.repeat(INVITE_ID_BYTES);

const SIGNATURE_BYTES = 64;
// A prefix that separates records from everything else that the key signs.
const DOMAIN = new TextEncoder().encode('quantd-record-1');
/** Longer than any record. */
export const RECORD_BYTES_MAX = 1024;

interface Numbered {
  readonly cluster: PeerId;
  /** The cluster owner numbers its records: for the same subject, the higher number wins. */
  readonly sequence: number;
}
export interface AdmitRecord extends Numbered {
  readonly kind: 'admit';
  readonly peer: PeerId;
  readonly name: string;
  readonly role: MemberRole;
  /** Lower-case hex. */
  readonly invite: string;
}
interface RevokeRecord extends Numbered {
  readonly kind: 'revoke';
  readonly peer: PeerId;
}
interface RevokeInviteRecord extends Numbered {
  readonly kind: 'revoke-invite';
  readonly invite: string;
}
export type MemberRecord = AdmitRecord | RevokeRecord | RevokeInviteRecord;

/** Ed25519. */
export type Sign = (message: Uint8Array) => Uint8Array;
export type Verify = (publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array) => boolean;

const kinds: readonly MemberRecord['kind'][] = ['admit', 'revoke', 'revoke-invite'];

export function sealRecord(record: MemberRecord, sign: Sign): Uint8Array {
  const body = encodeRecord(record);
  return joinBytes([body, sign(joinBytes([DOMAIN, body]))]);
}

/**
 * The record in `bytes`, if the owner of `cluster` has signed it.
 * @throws FaultError `badRecord`
 */
export function openRecord(bytes: Uint8Array, cluster: PeerId, verify: Verify): MemberRecord {
  const fail = (why: string): FaultError => new FaultError(recordFaults.badRecord, { why });
  if (bytes.length > RECORD_BYTES_MAX) throw fail(`it has ${bytes.length} bytes`);
  if (bytes.length <= SIGNATURE_BYTES) throw fail('it is too short for a signature');
  const body = bytes.subarray(0, -SIGNATURE_BYTES);
  const signature = bytes.subarray(-SIGNATURE_BYTES);
  const owner = publicKeyOf(cluster);
  assert(owner !== undefined, 'a cluster is named by an Ed25519 key');
  if (!verify(owner, joinBytes([DOMAIN, body]), signature)) throw fail('its signature is wrong');
  const record = decodeRecord(new ByteReader(body, fail));
  if (record.cluster !== cluster) throw fail('it belongs to another cluster');
  // A record has one encoding, so that equal records are equal bytes.
  if (Buffer.compare(encodeRecord(record), body) !== 0) throw fail('its encoding is not canonical');
  return record;
}

function encodeRecord(record: MemberRecord): Uint8Array {
  const writer = new ByteWriter()
    .u8(kinds.indexOf(record.kind))
    .fixed(keyOf(record.cluster), PUBLIC_KEY_BYTES)
    .u64(record.sequence);
  if (record.kind === 'revoke-invite') {
    return writer.fixed(Uint8Array.fromHex(record.invite), INVITE_ID_BYTES).finish();
  }
  writer.fixed(keyOf(record.peer), PUBLIC_KEY_BYTES);
  if (record.kind === 'admit') {
    writeRole(writer, record.role);
    writer.fixed(Uint8Array.fromHex(record.invite), INVITE_ID_BYTES).text(record.name);
  }
  return writer.finish();
}

function decodeRecord(reader: ByteReader): MemberRecord {
  const kind = kinds[reader.u8()];
  const cluster = peerIdOf(reader.fixed(PUBLIC_KEY_BYTES));
  const sequence = reader.u64();
  if (kind === undefined) throw reader.fail('its kind is unknown');
  if (kind === 'revoke-invite') {
    const invite = reader.fixed(INVITE_ID_BYTES).toHex();
    reader.end();
    return { kind, cluster, sequence, invite };
  }
  const peer = peerIdOf(reader.fixed(PUBLIC_KEY_BYTES));
  if (kind === 'revoke') {
    reader.end();
    return { kind, cluster, sequence, peer };
  }
  const role = readRole(reader);
  const invite = reader.fixed(INVITE_ID_BYTES).toHex();
  const name = reader.text(NAME_BYTES_MAX);
  if (name !== cleanName(name)) throw reader.fail('its name is not printable');
  reader.end();
  return { kind, cluster, sequence, peer, role, invite, name };
}
