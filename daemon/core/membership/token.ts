/**
 * Encodes and decodes invite tokens, with which a machine joins a cluster.
 *
 *   InviteToken ──▶ encodeToken ──▶ qd1… ──▶ decodeToken ──▶ InviteToken
 *
 * It names the coordinator by its key, so the joiner knows whom it talks to before it sends
 * anything. Its secret is never sent: the joiner proves that it has it (join-messages.ts).
 * The layout is in docs/internals/membership-format.md.
 */

import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import type { MemberRole, PeerId } from '../../../proto/peer/peer-messages.ts';
import { assert } from '../../util/assert.ts';
import type { Sha256 } from '../ids/unit-id.ts';
import { readAddress, writeAddress } from './address.ts';
import { decodeBase32, encodeBase32, foreignCharacter } from './base32.ts';
import { ByteReader, ByteWriter } from './byte-cursor.ts';
import { tokenFaults } from './faults.ts';
import { PUBLIC_KEY_BYTES, peerIdOf, publicKeyOf } from './peer-id.ts';
import { readRole, writeRole } from './roles.ts';

export const SECRET_BYTES = 32;
export const NETWORK_KEY_BYTES = 32;
export const INVITE_ID_BYTES = 8;
/** A typical machine has fewer interfaces, and the token stays a few lines long. */
export const TOKEN_ADDRESSES_MAX = 8;
/** More machines than a cluster can have. */
export const INVITE_USES_MAX = 1000;

const VERSION = 1;
const MARK = 'qd1';
const CHECKSUM_BYTES = 4;
// Version and length.
const HEAD_BYTES = 3;

export interface InviteToken {
  /** The cluster owner, whose key signs the records of members. */
  readonly cluster: PeerId;
  readonly networkKey: Uint8Array;
  readonly epoch: number;
  /** The coordinator that admits the joiner. */
  readonly coordinator: PeerId;
  /** Multiaddrs without a peer id; empty if mDNS has to find the coordinator. */
  readonly addresses: readonly string[];
  readonly invite: Uint8Array;
  readonly secret: Uint8Array;
  /** Unix time in milliseconds. */
  readonly expiresMs: number;
  readonly uses: number;
  readonly role: MemberRole;
}

export function encodeToken(token: InviteToken, sha256: Sha256): string {
  assert(token.addresses.length <= TOKEN_ADDRESSES_MAX, 'a token has few addresses');
  const fields = new ByteWriter()
    .fixed(keyOf(token.cluster), PUBLIC_KEY_BYTES)
    .u32(token.epoch)
    .fixed(token.networkKey, NETWORK_KEY_BYTES)
    .fixed(keyOf(token.coordinator), PUBLIC_KEY_BYTES)
    .u8(token.addresses.length);
  for (const address of token.addresses) writeAddress(fields, address);
  fields
    .fixed(token.invite, INVITE_ID_BYTES)
    .fixed(token.secret, SECRET_BYTES)
    .u64(token.expiresMs)
    .u16(token.uses);
  writeRole(fields, token.role);
  const body = new ByteWriter().u8(VERSION).sized(fields.finish()).finish();
  const checksum = sha256(body).subarray(0, CHECKSUM_BYTES);
  return MARK + encodeBase32(joinBytes([body, checksum]));
}

export function keyOf(peer: PeerId): Uint8Array {
  const key = publicKeyOf(peer);
  assert(key !== undefined, 'a peer of the cluster has an Ed25519 key');
  return key;
}

/**
 * Reads a pasted token: in upper case, wrapped, quoted, or inside other text.
 * @throws FaultError of tokenFaults
 */
export function decodeToken(text: string, sha256: Sha256, nowMs: number): InviteToken {
  const token = parseFields(bodyOf(digitsIn(text), sha256));
  if (token.expiresMs > nowMs) return token;
  throw new FaultError(tokenFaults.tokenExpired, {
    why: `it expired ${Math.ceil((nowMs - token.expiresMs) / 60_000)} min ago`,
  });
}

/** The fields between head and checksum, after both were checked. */
function bodyOf(digits: string, sha256: Sha256): Uint8Array {
  const foreign = foreignCharacter(digits);
  if (foreign !== undefined) {
    const code = foreign.codePointAt(0)?.toString(16).toUpperCase().padStart(4, '0');
    throw new FaultError(tokenFaults.foreignCharacter, { why: `${show(foreign)} is U+${code}` });
  }
  const { bytes, isExact } = decodeBase32(digits);
  if (bytes.length < HEAD_BYTES) throw new FaultError(tokenFaults.truncated);
  if (bytes[0] !== VERSION) {
    throw new FaultError(tokenFaults.otherVersion, { why: `its layout is number ${bytes[0]}` });
  }
  const end = HEAD_BYTES + (bytes[1] ?? 0) + (bytes[2] ?? 0) * 256;
  if (bytes.length < end + CHECKSUM_BYTES) throw new FaultError(tokenFaults.truncated);
  const checksum = sha256(bytes.subarray(0, end)).subarray(0, CHECKSUM_BYTES);
  if (!isExact || Buffer.compare(checksum, bytes.subarray(end)) !== 0) {
    throw new FaultError(tokenFaults.badChecksum);
  }
  return bytes.subarray(HEAD_BYTES, end);
}

function show(character: string): string {
  return /\p{C}/u.test(character) ? 'an unprintable character' : `"${character}"`;
}

function parseFields(fields: Uint8Array): InviteToken {
  const reader = new ByteReader(fields, (why) => new FaultError(tokenFaults.malformed, { why }));
  const cluster = peerIdOf(reader.fixed(PUBLIC_KEY_BYTES));
  const epoch = reader.u32();
  const networkKey = reader.fixed(NETWORK_KEY_BYTES);
  const coordinator = peerIdOf(reader.fixed(PUBLIC_KEY_BYTES));
  const count = reader.u8();
  if (count > TOKEN_ADDRESSES_MAX) throw reader.fail(`it has ${count} addresses`);
  const addresses = Array.from({ length: count }, () => readAddress(reader));
  const invite = reader.fixed(INVITE_ID_BYTES);
  const secret = reader.fixed(SECRET_BYTES);
  const expiresMs = reader.u64();
  const uses = reader.u16();
  if (uses < 1 || uses > INVITE_USES_MAX) throw reader.fail(`it has ${uses} uses`);
  const role = readRole(reader);
  reader.end();
  return {
    cluster,
    networkKey,
    epoch,
    coordinator,
    addresses,
    invite,
    secret,
    expiresMs,
    uses,
    role,
  };
}

// Finds the token in a text. A token contains its own length, so the text after it is ignored.

/** Enough for a day's log; a longer text is probably the wrong file. */
const TEXT_CHARACTERS_MAX = 65_536;
// A token with eight long addresses has about 700 characters; whitespace is not counted.
const TOKEN_CHARACTERS_MAX = 8192;
// The limit on token prefixes in a text; more than any real text has.
const MARKS_MAX = 32;
// The digits that hold version and length.
const HEAD_DIGITS = 5;

/** Characters between digits, where a program has wrapped or quoted the line. */
const BLANKS = /(\r?\n[ \t]*[>|]+|[\s\u200b\ufeff])+/g;

/** @throws FaultError `notAToken`, `otherVersion` */
function digitsIn(text: string): string {
  if (text.length > TEXT_CHARACTERS_MAX) {
    throw new FaultError(tokenFaults.notAToken, { why: `it has ${text.length} characters` });
  }
  const found = [...text.matchAll(/(?<![0-9a-z])qd([0-9il])/gi)].slice(0, MARKS_MAX);
  // The line may have been broken inside the prefix.
  const compact = text.replace(/^\s*quantd\s+join\s+/i, '').replace(BLANKS, '');
  const [first] = found.length > 0 ? found : [...compact.matchAll(/^qd([0-9il])/gi)];
  if (first === undefined) throw new FaultError(tokenFaults.notAToken);
  const ours = found.filter(([, version = '']) => /[1il]/i.test(version));
  if (ours.length === 0 && !/[1il]/i.test(first[1] ?? '')) {
    throw new FaultError(tokenFaults.otherVersion, { why: `it starts with qd${first[1]}` });
  }
  const pieces = ours.map(({ index }) => pieceOf(text.slice(index + 3)));
  const whole = new Set(pieces.filter(({ isWhole }) => isWhole).map(({ digits }) => digits));
  if (whole.size > 1) {
    const why = `it holds ${whole.size} invites; give one of them`;
    throw new FaultError(tokenFaults.notAToken, { why });
  }
  const [digits = pieces[0]?.digits ?? compact.slice(3)] = whole;
  if (digits.length > TOKEN_CHARACTERS_MAX) {
    throw new FaultError(tokenFaults.notAToken, { why: `it has ${digits.length} characters` });
  }
  return digits;
}

/** The digits after a prefix, as many as the token's own length says; all if there are too few. */
function pieceOf(behind: string): { readonly digits: string; readonly isWhole: boolean } {
  const compact = behind.replace(BLANKS, ' ');
  const all = compact.replaceAll(' ', '');
  const head = all.slice(0, HEAD_DIGITS);
  if (head.length < HEAD_DIGITS || foreignCharacter(head) !== undefined) {
    return { digits: all, isWhole: false };
  }
  const [, low = 0, high = 0] = decodeBase32(head).bytes;
  const bytes = HEAD_BYTES + low + high * 256 + CHECKSUM_BYTES;
  const count = Math.ceil((bytes * 8) / 5);
  const digits = all.slice(0, count);
  let end = 0;
  for (let seen = 0; seen < count && end < compact.length; end++) if (compact[end] !== ' ') seen++;
  const isCut = all.length > count && !/[\p{L}\p{N}]/u.test(compact[end] ?? '');
  const isWhole = digits.length === count && foreignCharacter(digits) === undefined;
  return isCut && isWhole
    ? { digits, isWhole }
    : { digits: all, isWhole: isWhole && all.length === count };
}
