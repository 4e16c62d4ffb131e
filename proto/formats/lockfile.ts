/**
 * Lockfile, quantd.lock.json: all inputs that determine the bytes of a release.
 *
 *   { lock, run }      lock: the pure part, the same in every cluster; run: how this run went
 *
 * Two releases are the same if and only if their pure parts are. docs/internals/releases.md explains the fields,
 * and upgrade-lockfile.ts reads the earlier formats.
 */

import * as z from 'zod';
import { COMMIT } from '../build.ts';
import { fileScore, overflow } from '../events/score.ts';
import { lockedCalibrationOptions, lockedGpu, lockedOptions } from './locked-options.ts';
import { tensorInputs } from './output-records.ts';

export const LOCK_FILE = 'quantd.lock.json';
export const SIGNATURE_FILE = 'quantd.lock.json.sig';
/**
 * The number of the format of all files of a release that have none of their own: lockfile,
 * attestations.ndjson, calibration/MANIFEST.json. Raise it with the first change of a field, new ones
 * included, after a release of quantd: older programs then say that a newer one is needed.
 */
export const LOCK_SCHEMA = 10;
/** The formats since this one have only added optional fields. */
export const LOCK_SCHEMA_OF_OPTIONS = 9;
/** More than the tensors of forty outputs of the largest models take. */
export const LOCK_BYTES_MAX: number = 256 * 1024 * 1024;

const sha256 = z.string().regex(/^[0-9a-f]{64}$/, 'is not a SHA-256 in lower-case hex');
const bytes = z.number().int().min(0);
const count = z.number().int().min(0);
const text = z.string().min(1).max(4096);
// The path of a file inside the release's folder, which it cannot leave.
const inside = z
  .string()
  .max(255)
  .regex(
    /^(\.gitattributes|[A-Za-z0-9][A-Za-z0-9._-]*(\/[A-Za-z0-9][A-Za-z0-9._-]*)?)$/,
    'is not a valid file name in a release',
  );

/** By the names in proto/self-tests.ts. */
const digests = z.record(z.string().min(1).max(64), sha256);

const digestedFile = z.strictObject({ file: inside, bytes, sha256 });
/** A file of the source, by its path relative to SOURCE. */
const sourceFile = z.strictObject({ file: text, bytes, sha256 });

const lockedText = z.strictObject({
  name: text,
  bytes,
  sha256,
  tokens: count,
  chunks: count,
  /** Where only some of the texts are conversations: whether this one is. */
  chat: z.boolean().optional(),
});

const lockedCalibration = z.strictObject({
  /** The name of the numeric contract of the forward pass. */
  contract: z.string(),
  chunks: count,
  chunkTokens: count,
  /** SHA-256 of the ids of all chunks, with the options that split them. */
  tokens: sha256,
  /** The texts of the release in order: name in the imatrix, and file. */
  texts: z.array(lockedText.extend({ file: inside })),
  /** Texts that are not in the release. */
  privateTexts: z.array(lockedText).optional(),
  options: lockedCalibrationOptions,
});

/** The largest activation, by tensor. */
const probedPeaks = z.record(z.string().max(256), z.number().min(0));
export type ProbedPeaks = z.infer<typeof probedPeaks>;

const lockedGram = z.strictObject({
  /** Those that read this input, by their names before any layer is pruned. */
  tensors: z.array(text),
  columns: count,
  /** Set if it is not of their input but of their rows, with a square for each head. */
  headWidth: count.optional(),
  /** The columns of a span, if the method has split the input further than usual. */
  span: count.optional(),
  /** One for all, or one for each expert: null if no token has reached it. */
  digests: z.array(sha256.nullable()),
});

const lockedOutput = digestedFile.extend({
  ftype: z.string(),
  bitsPerWeight: z.number(),
  /** Absent if the release was not scored; of a split output the first part has it. */
  score: fileScore.optional(),
  /** Found by the imatrix or the score; absent without any. Of a split output the first part has them. */
  overflows: z.array(overflow).optional(),
  /** The `--vram`, `--fits`, `--fits-ctx` and `--cache-type` that a mix was made for. Of a split output the first part has them. */
  gpu: lockedGpu.optional(),
  /** The number of other keys that have reproduced it; absent without any. */
  rebuilt: z.number().int().min(1).optional(),
  /** SHA-256 of everything in front of the tensor data, padding included. */
  header: sha256,
  /** In the order of the file: name, type and SHA-256 of each tensor. */
  tensors: z.array(z.tuple([z.string(), z.string(), sha256])),
});

const lockedSource = z.strictObject({
  /** For a source from a hub: org/name, and the commit. */
  repository: text.optional(),
  commit: text.optional(),
  files: z.array(sourceFile),
});

const layerCoverage = z.strictObject({
  layer: count,
  experts: count,
  least: count,
  median: z.number(),
  belowFloor: count,
});

const cardMeasurements = z.strictObject({
  coverage: z.strictObject({ floor: count, layers: z.array(layerCoverage) }).optional(),
  perplexity: z.strictObject({ value: z.number(), error: z.number() }).optional(),
});

/** The groups of header keys that change how a model answers. */
export const HEADER_PARTS = ['template', 'tokenizer', 'settings', 'sampling'] as const;

const lockedChange = z.strictObject({
  /** In UTC. */
  date: z.iso.date(),
  /** The types and companion files that got other tensors. */
  tensors: z.union([z.literal('all'), z.array(text)]).optional(),
  headers: z.array(z.enum(HEADER_PARTS)).optional(),
});

const pureLock = z.strictObject({
  schema: z.number().int().min(1).max(LOCK_SCHEMA),
  quantd: text,
  contracts: z.strictObject({
    /** Name of the type rules and block layouts. */
    rules: text,
    /** One digest over `types`; 0.1.0, which has no such list, has one for all its kernels. */
    quantizers: sha256,
    /** For each block type that was read or made: the self-test digest of its kernels. */
    types: digests.optional(),
    /** Version of the rules that merged an adapter; absent without one. */
    merging: z.literal([1, 2, 3]).optional(),
    /** Absent if no output is refined. */
    refining: z.strictObject({ method: text, version: count }).optional(),
    measuring: z.strictObject({
      name: text,
      /** As `quantizers`, for `operations`. */
      selfTest: sha256,
      /** The self-test digest of each operation that the measurement used. */
      operations: digests.optional(),
    }),
  }),
  model: z.strictObject({
    name: text,
    architecture: text,
    tensors: count,
    /** Elements of all tensors. */
    elements: count,
    /** Set if the source is quantized, so that scores are not against the original weights. */
    reference: z.literal('Q8_0').optional(),
  }),
  source: lockedSource,
  /** The base model, if the source is an adapter. */
  base: lockedSource.optional(),
  /** The source of the MTP head, if that is among the outputs. */
  mtp: lockedSource.optional(),
  /** SHA-256 over names and digests of the vocabulary's files. */
  tokenizer: sha256.optional(),
  /** Digests of all that the tensors and the scores were computed from besides the calibration. Since format 10. */
  inputs: tensorInputs.omit({ calibration: true, importance: true }).strict().optional(),
  options: lockedOptions,
  calibration: lockedCalibration.optional(),
  imatrix: digestedFile
    .extend({
      name: text,
      entries: count.optional(),
      chunks: count.optional(),
      /** Set if it was measured with `.in_sum` and `.stats`. */
      form: z.literal(2).optional(),
    })
    .optional(),
  /** The inputs of refining, which the release does not contain. */
  moments: z.array(lockedGram).optional(),
  /** The activations beyond F16 that a probe has found, for which tensors got larger types. */
  probed: probedPeaks.optional(),
  /** What the card says of the calibration, so that an update can say it again. */
  measured: cardMeasurements.optional(),
  /** The outputs whose tensors other versions have made. The signed lockfile of each is among `files`. */
  earlier: z
    .array(z.strictObject({ quantd: z.string().max(64), outputs: z.array(inside) }))
    .optional(),
  /** The changes since the first upload that call for a new download, the oldest first. Since format 10. */
  changes: z.array(lockedChange).optional(),
  /** The number of other keys that had reproduced any output, as the card says; absent without any. */
  rebuilt: z.number().int().min(1).optional(),
  /** SHA-256 of the section of README.md that quantd writes. Before 0.3.0 the whole card is among `files`. */
  card: sha256.optional(),
  outputs: z.array(lockedOutput).min(1),
  /** All other files of the release that are the same in every cluster. */
  files: z.array(digestedFile),
});

/** How this run went; it must not change any byte above. */
const lockedRun = z.strictObject({
  /** The program's commit; absent if it was built outside of git. */
  commit: z.string().regex(COMMIT).optional(),
  /** The source on a hub that an update follows, with its file or branch. */
  source: text.optional(),
  seconds: z.number(),
  isa: z.string(),
  threads: count,
  sourceBytes: bytes,
  peers: z.array(
    z.strictObject({
      name: z.string(),
      tasks: count,
      units: count,
      sourceBytes: bytes,
      resultBytes: bytes,
    }),
  ),
  /** Set if files were removed without the source, so that only the GGUFs can be reproduced. Since format 10. */
  isEdited: z.literal(true).optional(),
  /** Disk space that the release's folder and the run's other files have taken. */
  diskBytes: bytes,
  /** Files of the release about this run, such as REPRODUCE.md, so that the signature covers them. */
  files: z.array(digestedFile).optional(),
});

export const lockFile = z.strictObject({ lock: pureLock, run: lockedRun });

/** Where each later format has its number too, so that an older program can say what it needs. */
export const lockHead = z.object({
  lock: z.object({ schema: z.number(), quantd: z.string().max(64) }),
});

/** Signs the bytes of quantd.lock.json. */
export const lockSignature = z.strictObject({
  algorithm: z.literal('ed25519'),
  /** The signer's peer id, which contains its key. */
  peer: text,
  /** Base64. */
  publicKey: z.string(),
  signature: z.string(),
});

/** A line of attestations.ndjson: units that one machine has computed and signed. */
export const attestationLine = z.strictObject({
  peer: text,
  /** The id of each unit, with the SHA-256 of its bytes. */
  units: z.array(z.tuple([sha256, sha256])).min(1),
  /** Base64; core/plan/attestation.ts makes the signed bytes. */
  signature: z.string(),
});

export type AttestationLine = z.infer<typeof attestationLine>;
export type CardMeasurements = z.infer<typeof cardMeasurements>;
export type LockedText = z.infer<typeof lockedText>;
export type LockedCalibration = z.infer<typeof lockedCalibration>;
export type HeaderPart = (typeof HEADER_PARTS)[number];
export type LockedChange = z.infer<typeof lockedChange>;
export type LockedGram = z.infer<typeof lockedGram>;
export type LockedOutput = z.infer<typeof lockedOutput>;
export type PureLock = z.infer<typeof pureLock>;
export type LockedRun = z.infer<typeof lockedRun>;
export type LockFile = z.infer<typeof lockFile> & {
  /** Not stored: what the tensors were made with that today's code lacks. If there is any, it cannot make them. */
  readonly retired?: readonly string[];
  /** Not stored: whether today's code can make its blocks, but not its imatrix. */
  readonly isCalibratedInFloats?: boolean;
};

export const EARLIER_FOLDER = 'earlier/';

/** Where a release keeps the lockfile of an earlier version. Its signature has the same name, followed by `.sig`. */
export function earlierLockPath(version: string): string {
  return `${EARLIER_FOLDER}quantd-${version.replace(/[^\w.-]/g, '_')}.lock.json`;
}
