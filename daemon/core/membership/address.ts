/**
 * Converts peer addresses between multiaddr text and a few bytes.
 *
 *   /ip4/192.168.1.10/tcp/7421         ◀──▶ 4, 4 bytes, port
 *   /hole/KEY                          ◀──▶ 1, 32 bytes: an address in the public DHT
 *   /ip4/10.0.0.7/udp/49737/hole/KEY   ◀──▶ 2, 32 bytes, 4 bytes, port: an address in a private DHT
 *
 * IP addresses only: a DNS name would let others choose whom this machine dials.
 */

import type { ByteReader, ByteWriter } from './byte-cursor.ts';

const PLACE = 1;
const OWN_PLACE = 2;
const KEY_BYTES = 32;
const IP4 = 4;
const IP6 = 6;
// Eight groups of four digits and seven colons.
const IP6_TEXT_BYTES_MAX = 39;
const PORT_MAX = 65_535;

interface Address {
  readonly kind: typeof IP4 | typeof IP6;
  readonly host: string;
  readonly port: number;
}

/** Whether this is a DHT address. */
export function isDhtAddress(text: string): boolean {
  return parsePlace(text) !== undefined;
}

/** The address up to its port; undefined if it cannot be dialed. */
export function plainAddress(text: string): string | undefined {
  const place = parsePlace(text);
  if (place !== undefined) return placeText(place);
  const address = parseAddress(text);
  return address === undefined ? undefined : addressText(address);
}

/** The caller has checked `text`. */
export function writeAddress(writer: ByteWriter, text: string): void {
  const place = parsePlace(text);
  if (place !== undefined) {
    writer.u8(place.node === undefined ? PLACE : OWN_PLACE);
    writer.fixed(Uint8Array.fromHex(place.key), KEY_BYTES);
    if (place.node !== undefined) {
      writer.fixed(Uint8Array.from(place.node.host.split('.'), Number), 4).u16(place.node.port);
    }
    return;
  }
  const address = parseAddress(text);
  if (address === undefined) throw new Error('assertion failed: only dialable addresses are kept');
  writer.u8(address.kind);
  if (address.kind === IP4) writer.fixed(Uint8Array.from(address.host.split('.'), Number), 4);
  else writer.text(address.host);
  writer.u16(address.port);
}

export function readAddress(reader: ByteReader): string {
  const kind = reader.u8();
  if (kind === PLACE || kind === OWN_PLACE) return readPlace(reader, kind);
  if (kind !== IP4 && kind !== IP6) throw reader.fail(`an address of kind ${kind} is not known`);
  const host = kind === IP4 ? reader.fixed(4).join('.') : reader.text(IP6_TEXT_BYTES_MAX);
  const text = addressText({ kind, host, port: reader.u16() });
  if (parseAddress(text) === undefined) throw reader.fail('an address is not a unicast address');
  return text;
}

function readPlace(reader: ByteReader, kind: typeof PLACE | typeof OWN_PLACE): string {
  const key = reader.fixed(KEY_BYTES).toHex();
  if (kind === PLACE) return placeText({ key, node: undefined });
  const node = { kind: IP4, host: reader.fixed(4).join('.'), port: reader.u16() } as const;
  const text = placeText({ key, node });
  if (parsePlace(text) === undefined) throw reader.fail('a DHT address is not a unicast address');
  return text;
}

interface Place {
  readonly key: string;
  /** A DHT bootstrap node; undefined for the public DHT. */
  readonly node: Address | undefined;
}

function placeText({ key, node }: Place): string {
  return `${node === undefined ? '' : `/ip4/${node.host}/udp/${node.port}`}/hole/${key}`;
}

function parsePlace(text: string): Place | undefined {
  const match =
    /^(?:(\/ip4\/[0-9.]+)\/udp(\/\d+))?\/hole\/([0-9a-f]{64})(?:\/p2p\/\w{1,128})?$/.exec(text);
  if (match === null) return undefined;
  const [, host, port, key = ''] = match;
  if (host === undefined) return { key, node: undefined };
  const node = parseAddress(`${host}/tcp${port}`);
  return node && { key, node };
}

function addressText({ kind, host, port }: Address): string {
  return `/ip${kind}/${host}/tcp/${port}`;
}

function parseAddress(text: string): Address | undefined {
  const match = /^\/ip([46])\/([0-9a-f.:]{2,39})\/tcp\/([1-9]\d{0,4})(?:\/p2p\/\w{1,128})?$/.exec(
    text,
  );
  if (match === null) return undefined;
  const host = match[2] ?? '';
  const port = Number(match[3]);
  if (port > PORT_MAX) return undefined;
  if (match[1] === '4') return isHost4(host) ? { kind: IP4, host, port } : undefined;
  return isHost6(host) ? { kind: IP6, host, port } : undefined;
}

/** Excludes the unspecified network, and multicast (224.0.0.0 and above). */
function isHost4(host: string): boolean {
  const parts = host.split('.');
  const isNumber = (part: string): boolean => /^(0|[1-9]\d{0,2})$/.test(part) && Number(part) < 256;
  const first = Number(parts[0]);
  return parts.length === 4 && parts.every(isNumber) && first > 0 && first < 224;
}

function isHost6(host: string): boolean {
  const groups = host.split(':');
  const isShort = host.split('::').length === 2;
  return (
    !host.startsWith('ff') &&
    groups.every((group) => /^[0-9a-f]{0,4}$/.test(group)) &&
    (isShort ? groups.length >= 3 && groups.length <= 8 : groups.length === 8) &&
    (isShort || !groups.includes('')) &&
    host !== '::'
  );
}
