/**
 * The messages between a coordinator and a nearby machine that is waiting to join, before either trusts the
 * other.
 *
 *   coordinator ── who ──────────▶ box: waits, name
 *   coordinator ── offer, name ──▶ box: undecided, until its owner approves: agreed
 *   coordinator ── token ────────▶ box: asks, with its request to join
 *   coordinator ── answer ───────▶ box: taken, and it is a member
 *
 * So the box joins over the connection that the coordinator has opened, even if it cannot open one itself.
 * The handshake has proven both peer ids. Names prove nothing, so people
 * compare fingerprints. The layout is in docs/internals/membership-format.md.
 */

import { FaultError } from '../../../proto/fault.ts';
import { ByteReader, ByteWriter } from './byte-cursor.ts';
import { joinFaults } from './faults.ts';
import { cleanName, NAME_BYTES_MAX } from './names.ts';

const VERSION = 1;
const TOKEN_BYTES_MAX = 2048;
// Longer than any message of join-messages.ts, whose longest part is two records.
const JOIN_BYTES_MAX = 4096;

export type OfferRequest =
  | { readonly kind: 'who' }
  | { readonly kind: 'offer'; readonly name: string }
  | { readonly kind: 'token'; readonly token: string }
  | { readonly kind: 'answer'; readonly answer: Uint8Array };

export type OfferAnswer =
  | { readonly kind: 'waits'; readonly name: string }
  | { readonly kind: 'undecided' }
  | { readonly kind: 'agreed' }
  | { readonly kind: 'taken' }
  | { readonly kind: 'asks'; readonly request: Uint8Array };

const requestKinds = ['who', 'offer', 'token', 'answer'] as const;
const answerKinds = ['waits', 'undecided', 'agreed', 'taken', 'asks'] as const;

export function encodeOfferRequest(request: OfferRequest): Uint8Array {
  const writer = new ByteWriter().u8(VERSION).u8(requestKinds.indexOf(request.kind));
  if (request.kind === 'offer') writer.text(request.name);
  if (request.kind === 'token') writer.text(request.token);
  if (request.kind === 'answer') writer.sized(request.answer);
  return writer.finish();
}

/** @throws FaultError `badAnswer` if it is not a request */
export function decodeOfferRequest(bytes: Uint8Array): OfferRequest {
  const reader = begin(bytes);
  const kind = requestKinds[reader.u8()];
  if (kind === undefined) throw reader.fail('its kind is unknown');
  const request = requestOf(kind, reader);
  reader.end();
  return request;
}

function requestOf(kind: OfferRequest['kind'], reader: ByteReader): OfferRequest {
  switch (kind) {
    case 'who':
      return { kind };
    case 'offer':
      return { kind, name: cleanName(reader.text(NAME_BYTES_MAX)) };
    case 'token':
      return { kind, token: reader.text(TOKEN_BYTES_MAX) };
    case 'answer':
      return { kind, answer: reader.sized(JOIN_BYTES_MAX) };
  }
}

export function encodeOfferAnswer(answer: OfferAnswer): Uint8Array {
  const writer = new ByteWriter().u8(VERSION).u8(answerKinds.indexOf(answer.kind));
  if (answer.kind === 'waits') writer.text(answer.name);
  if (answer.kind === 'asks') writer.sized(answer.request);
  return writer.finish();
}

/** @throws FaultError `badAnswer` */
export function decodeOfferAnswer(bytes: Uint8Array): OfferAnswer {
  const reader = begin(bytes);
  const kind = answerKinds[reader.u8()];
  if (kind === undefined) throw reader.fail('its kind is unknown');
  const answer = answerOf(kind, reader);
  reader.end();
  return answer;
}

function answerOf(kind: OfferAnswer['kind'], reader: ByteReader): OfferAnswer {
  if (kind === 'waits') return { kind, name: cleanName(reader.text(NAME_BYTES_MAX)) };
  return kind === 'asks' ? { kind, request: reader.sized(JOIN_BYTES_MAX) } : { kind };
}

function begin(bytes: Uint8Array): ByteReader {
  const reader = new ByteReader(bytes, (why) => new FaultError(joinFaults.badAnswer, { why }));
  if (reader.u8() !== VERSION) throw reader.fail('it has a different version');
  return reader;
}
