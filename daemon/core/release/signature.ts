/**
 * Verifies the signature of a lockfile.
 *
 *   bytes of quantd.lock.json and of quantd.lock.json.sig ──▶ checkSignature ──▶ the signer, or findings
 *
 * It proves that the machine of that peer id wrote these bytes. Whether to trust that machine is up to the
 * user.
 */

import { FaultError } from '../../../proto/fault.ts';
import { LOCK_FILE, lockSignature, SIGNATURE_FILE } from '../../../proto/formats/lockfile.ts';
import { PUBLIC_KEY_BYTES, peerIdOf } from '../membership/peer-id.ts';
import { releaseFaults } from './faults.ts';
import { type Finding, faulty, warning } from './findings.ts';
import { parseStrictly } from './read-lock.ts';

/** Ten times a signature; a longer file cannot be one. */
export const SIGNATURE_BYTES_MAX = 4096;
/** Of Ed25519. */
export const SIGNATURE_BYTES = 64;

export type Verify = (publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array) => boolean;

interface CheckedSignature {
  /** The peer id; undefined without a valid signature. */
  readonly signer?: string;
  readonly findings: readonly Finding[];
}

/**
 * @param signature undefined if there is no file
 * @param wanted the peer id that must have signed, where one is asked for
 */
export function checkSignature(
  lock: Uint8Array,
  signature: Uint8Array | undefined,
  verify: Verify,
  wanted?: string,
): CheckedSignature {
  const file = SIGNATURE_FILE;
  if (signature === undefined) {
    const finding = { file: LOCK_FILE };
    const { noSignature } = releaseFaults;
    // Asking for a signer implies requiring a signature.
    const report = wanted === undefined ? warning : faulty;
    return { findings: [report(noSignature, finding)] };
  }
  try {
    const { peer, publicKey, signed } = parse(signature);
    if (!verify(publicKey, lock, signed)) {
      return { findings: [faulty(releaseFaults.wrongSignature, { file })] };
    }
    if (wanted === undefined || wanted === peer) return { signer: peer, findings: [] };
    const why = `signed by ${peer}, not ${wanted}`;
    return { signer: peer, findings: [faulty(releaseFaults.otherSigner, { file, why })] };
  } catch (error) {
    if (!(error instanceof FaultError)) throw error;
    return { findings: [faulty(error.kind, error.detail)] };
  }
}

function parse(bytes: Uint8Array): { peer: string; publicKey: Uint8Array; signed: Uint8Array } {
  if (bytes.length > SIGNATURE_BYTES_MAX)
    throw bad(`${bytes.length} bytes is too large for a signature`);
  const { peer, publicKey, signature } = parseStrictly(bytes, lockSignature, bad);
  const key = fieldBytes(publicKey, PUBLIC_KEY_BYTES, 'publicKey');
  // The peer id contains the key, so no other key is accepted.
  if (peerIdOf(key) !== peer) throw bad('peer does not match publicKey');
  return { peer, publicKey: key, signed: fieldBytes(signature, SIGNATURE_BYTES, 'signature') };
}

function fieldBytes(text: string, bytes: number, what: string): Uint8Array {
  const decoded = decodeBase64(text, bytes);
  if (decoded === undefined) throw bad(`${what} is not the base64 of ${bytes} bytes`);
  return decoded;
}

/**
 * Only canonical base64: spare bits and spaces are rejected.
 * @param bytes how many there must be; undefined for any number
 */
export function decodeBase64(text: string, bytes: number | undefined): Uint8Array | undefined {
  const decoded = new Uint8Array(Buffer.from(text, 'base64'));
  const isWhole = decoded.length === (bytes ?? decoded.length) && decoded.toBase64() === text;
  return isWhole ? decoded : undefined;
}

function bad(why: string, byte?: number): FaultError {
  return new FaultError(releaseFaults.badSignature, { file: SIGNATURE_FILE, byte, why });
}
