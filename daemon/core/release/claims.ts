/**
 * Signs and verifies claims: statements that the files of a release follow from its inputs.
 *
 *   PureLock ──▶ statementOf ──▶ signClaim ──▶ a line: an in-toto statement in a DSSE envelope
 *   lines    ──▶ readClaim   ──▶ the signer, and the files with their digests
 *
 * The publisher of a release signs one, and so does everyone who reproduces it. Any in-toto verifier reads
 * them. A key stands for one machine, and one person can have many.
 */

import type { Build } from '../../../proto/build.ts';
import { joinBytes } from '../../../proto/encoding/bytes.ts';
import { FaultError } from '../../../proto/fault.ts';
import { type Claim, claimEnvelope, claimStatement } from '../../../proto/formats/claim.ts';
import type { PureLock } from '../../../proto/formats/lockfile.ts';
import { peerIdOf, publicKeyOf } from '../membership/peer-id.ts';
import { claimFaults } from './claim-faults.ts';
import { parseStrictly } from './read-lock.ts';
import { decodeBase64, SIGNATURE_BYTES, type Verify } from './signature.ts';

/** The publisher's claim and those of others, one on each line. */
export const CLAIM_FILE = 'quantd.intoto.jsonl';
export const REBUILT_FILE = 'rebuilt.ndjson';
/** Enough for thousands of lines. */
export const REBUILT_BYTES_MAX: number = 64 * 1024 * 1024;

const PAYLOAD_TYPE = 'application/vnd.in-toto+json';
const STATEMENT_TYPE = 'https://in-toto.io/Statement/v1';
const PREDICATE_TYPE = 'urn:quantd:release:1';

interface SigningKey {
  readonly publicKey: Uint8Array;
  sign(message: Uint8Array): Uint8Array;
}

type Outputs = readonly { readonly file: string; readonly sha256: string }[];

/** @param build the program that made the files */
export function statementOf(lock: Omit<PureLock, 'files'>, { version, commit }: Build): string {
  const { source, base, mtp, tokenizer, options, calibration, imatrix } = lock;
  return JSON.stringify({
    _type: STATEMENT_TYPE,
    subject: lock.outputs.map(({ file, sha256 }) => ({ name: file, digest: { sha256 } })),
    predicateType: PREDICATE_TYPE,
    predicate: {
      quantd: { version, commit },
      inputs: { source, base, mtp, tokenizer, options, calibration, imatrix },
    },
  });
}

export function signClaim(statement: string, key: SigningKey): string {
  const payload = new TextEncoder().encode(statement);
  const claim: Claim = {
    payload: payload.toBase64(),
    payloadType: PAYLOAD_TYPE,
    signatures: [
      { keyid: peerIdOf(key.publicKey), sig: key.sign(signedBytes(payload)).toBase64() },
    ],
  };
  return `${JSON.stringify(claim)}\n`;
}

/** The bytes that DSSE signs: type and payload, each after its length. */
function signedBytes(payload: Uint8Array): Uint8Array {
  const head = `DSSEv1 ${PAYLOAD_TYPE.length} ${PAYLOAD_TYPE} ${payload.length} `;
  return joinBytes([new TextEncoder().encode(head), payload]);
}

interface ReadClaim {
  /** The peer id that signed it. */
  readonly signer: string;
  readonly subject: ReturnType<typeof claimStatement.parse>['subject'];
}

/**
 * Checks a claim's form and signature.
 * @param place the file and line, for faults
 * @throws FaultError badClaim
 */
export function openClaim(line: string, verify: Verify, place: string): ReadClaim {
  const bad = (why: string): FaultError =>
    new FaultError(claimFaults.badClaim, { file: place, why });
  const envelope = parseStrictly(new TextEncoder().encode(line), claimEnvelope, bad);
  const [{ keyid, sig }] = envelope.signatures;
  const payload = decodeBase64(envelope.payload, undefined);
  const key = publicKeyOf(keyid);
  if (payload === undefined) throw bad('its payload is not base64');
  if (key === undefined) throw bad(`${JSON.stringify(keyid)} is not a peer id`);
  const signature = decodeBase64(sig, SIGNATURE_BYTES);
  if (signature === undefined || !verify(key, signedBytes(payload), signature)) {
    throw bad(`${keyid} has not signed it`);
  }
  const { subject } = parseStrictly(payload, claimStatement, bad);
  return { signer: keyid, subject };
}

/**
 * A claim counts for each output that it names with its digest, so it survives changes to the others.
 * @param place the file and line, for faults
 * @throws FaultError badClaim, or otherClaim if it confirms none
 */
export function readClaim(
  line: string,
  outputs: Outputs,
  verify: Verify,
  place: string,
): { readonly signer: string; readonly files: readonly string[] } {
  const { signer, subject } = openClaim(line, verify, place);
  const declared = subject.map(({ name, digest }) => `${digest.sha256} ${name}`);
  const confirmed = outputs.filter(({ file, sha256 }) => declared.includes(`${sha256} ${file}`));
  if (confirmed.length > 0) return { signer, files: confirmed.map(({ file }) => file) };
  const [differs = 'it names no file'] = declared;
  throw new FaultError(claimFaults.otherClaim, { file: place, why: differs });
}
