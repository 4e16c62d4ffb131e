/**
 * Parses and fully validates a quantd.lock.json.
 *
 *   bytes ──▶ readLock ──▶ LockFile ──▶ releaseFiles ──▶ every file of the release, each once
 *
 * The schema is proto/formats/lockfile.ts. A name in it cannot leave the folder; anything ambiguous (a key
 * given twice, two digests for one file) is rejected.
 */

import { FaultError } from '../../../proto/fault.ts';
import {
  LOCK_BYTES_MAX,
  LOCK_FILE,
  LOCK_SCHEMA,
  LOCK_SCHEMA_OF_OPTIONS,
  type LockedOutput,
  type LockFile,
  lockFile,
  lockHead,
  type PureLock,
  SIGNATURE_FILE,
} from '../../../proto/formats/lockfile.ts';
import { earlierLockFile, upgradeLockFile } from '../../../proto/formats/upgrade-lockfile.ts';
import { decodeUtf8 } from '../checkpoint/config.ts';
import { type Json, parseJson } from '../checkpoint/json.ts';
import { releaseFaults } from './faults.ts';

// The lists of a lockfile nest seven deep.
const DEPTH_MAX = 16;

/**
 * A lockfile of an earlier format comes back in today's form, so check a signature against the bytes.
 * @throws FaultError badLock, newerLock
 */
export function readLock(bytes: Uint8Array): LockFile {
  if (bytes.length > LOCK_BYTES_MAX) {
    throw badLock(`${bytes.length} bytes, where ${LOCK_BYTES_MAX} are allowed`);
  }
  const value = parseText(bytes, badLock);
  // Before the fields, which another format may have changed.
  const head = lockHead.safeParse(value).data?.lock;
  if (head !== undefined && head.schema > LOCK_SCHEMA) {
    const why = `quantd ${head.quantd} wrote it, in format ${head.schema}; this one reads formats up to ${LOCK_SCHEMA}`;
    throw new FaultError(releaseFaults.newerLock, { file: LOCK_FILE, why });
  }
  const isEarlier = head !== undefined && head.schema < LOCK_SCHEMA_OF_OPTIONS;
  const lock = isEarlier
    ? upgradeLockFile(checked(value, earlierLockFile, badLock))
    : checked(value, lockFile, badLock);
  checkNames(lock);
  return lock;
}

/** As zod makes them. */
interface Schema<Value> {
  safeParse(value: unknown):
    | { readonly success: true; readonly data: Value }
    | {
        readonly success: false;
        readonly error: {
          readonly issues: readonly {
            readonly path: readonly PropertyKey[];
            readonly message: string;
          }[];
        };
      };
}

/**
 * Parses JSON against a schema that defines every key.
 * @param fail builds the error from a reason and a byte offset
 */
export function parseStrictly<Value>(bytes: Uint8Array, schema: Schema<Value>, fail: Fail): Value {
  return checked(parseText(bytes, fail), schema, fail);
}

type Fail = (why: string, byte?: number) => Error;

function parseText(bytes: Uint8Array, fail: Fail): Json {
  const text = decodeUtf8(bytes);
  if (text === undefined) throw fail('it is not UTF-8');
  return parseJson(text, {
    depthMax: DEPTH_MAX,
    fail: ({ why, byte }) => {
      throw fail(why, byte);
    },
  });
}

function checked<Value>(value: Json, schema: Schema<Value>, fail: Fail): Value {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const [issue] = parsed.error.issues;
  throw fail(`${issue?.path.join('.') || 'all of it'}: ${issue?.message ?? 'it is malformed'}`);
}

function badLock(why: string, byte?: number): FaultError {
  return new FaultError(releaseFaults.badLock, { file: LOCK_FILE, byte, why });
}

/** A file and what it should be. */
export interface ReleaseFile {
  readonly file: string;
  readonly bytes: number;
  readonly sha256: string;
  /** Where it is one of the outputs. */
  readonly output?: LockedOutput;
}

/** The files that are the same in every cluster: outputs, matrix, the others; as SHA256SUMS lists them. */
export function pureFiles({ outputs, imatrix, files, calibration }: PureLock): ReleaseFile[] {
  const all = [
    ...outputs.map((output) => ({ ...only(output), output })),
    ...(imatrix === undefined ? [] : [only(imatrix)]),
    ...files.map(only),
    ...(calibration?.texts ?? []).map(only),
  ];
  // The texts of the calibration are listed among the other files too, and the matrix may.
  const seen = new Set<string>();
  return all.filter(({ file }) => !seen.has(file) && seen.add(file));
}

/** Those, and the files that describe one run. */
export function releaseFiles(lock: LockFile): ReleaseFile[] {
  return [...pureFiles(lock.lock), ...(lock.run.files ?? []).map(only)];
}

function only({ file, bytes, sha256 }: ReleaseFile): ReleaseFile {
  return { file, bytes, sha256 };
}

function checkNames(lock: LockFile): void {
  const { outputs, files } = lock.lock;
  // Some file systems are case-insensitive.
  const known = new Map<string, ReleaseFile>();
  for (const found of [...outputs, ...files, ...(lock.run.files ?? [])]) {
    const key = found.file.toLowerCase();
    if (known.has(key)) throw badLock(`${found.file} is listed twice`);
    known.set(key, found);
  }
  for (const own of [LOCK_FILE, SIGNATURE_FILE]) {
    if (known.has(own)) throw badLock(`${own} cannot be listed in the lockfile`);
  }
  checkRepeated(lock, known);
  for (const { file, tensors } of outputs) {
    const names = new Set(tensors.map(([name]) => name));
    if (names.size < tensors.length) throw badLock(`a tensor of ${file} is listed twice`);
  }
}

/** The texts, which are listed among the other files too, and the matrix, which may. */
function checkRepeated({ lock }: LockFile, known: ReadonlyMap<string, ReleaseFile>): void {
  const { imatrix, calibration } = lock;
  for (const found of [
    ...(imatrix === undefined ? [] : [imatrix]),
    ...(calibration?.texts ?? []),
  ]) {
    const listed = known.get(found.file.toLowerCase());
    const { file, sha256, bytes } = listed ?? found;
    if (file !== found.file || sha256 !== found.sha256 || bytes !== found.bytes) {
      throw badLock(`it has conflicting entries for ${found.file}`);
    }
  }
}
