/**
 * What goes to a machine that takes a whole run (`--spread`), and what comes back.
 *
 *   Assignment ──▶ the ordinary engine on that machine ──▶ Delivery, and the files that it names
 *
 * Each side parses the other's document as untrusted. Read next: PROTOCOL.md, "Whole runs".
 */

import * as z from 'zod';
import { checkedScore } from './events/score.ts';
import { lockFile } from './formats/lockfile.ts';
import { recipeFile } from './formats/recipe-file.ts';
import { comparison } from './reports/guests.ts';
import {
  calibrationRequest,
  type QuantizeRequest,
  type ReleaseRequest,
  releaseRequest,
} from './requests/requests.ts';

export type SpreadRequest = ReleaseRequest | QuantizeRequest;

/** In the data directory: a folder for each run that this machine has taken. */
export const ASSIGNMENTS_FOLDER = 'assignments';
/** In the folder of a release. */
export const SPREAD_STATE_FILE = '.quantd/spread.json';
/** In the `--out` of `quantize`, which several models share. */
export const modelStateFile = (model: string): string => `.quantd/spread-${model}.json`;
/** As `Assign.description` in peer.proto. */
export const ASSIGNMENT_BYTES_MAX = 60_000;

const sha256 = z.string().regex(/^[0-9a-f]{64}$/);
const count = z.number().int().min(0);
const baseName = z.string().regex(/^[^/\\\p{Cc}]{1,255}$/u);
// The matrices of the largest models take a few hundred megabytes.
const smallFile = z.strictObject({ bytes: count.min(1).max(2 ** 31 - 1), sha256 });
const text = calibrationRequest.shape.files.unwrap().element.omit({ path: true, given: true });

/** A request without paths, hosts and secrets. The call names its repository. */
export const assignment = z.strictObject({
  /** Absent for a release. */
  kind: z.literal('quantize').optional(),
  /** The GGUF in that repository, if the source is one. */
  file: z.string().max(1024).optional(),
  options: releaseRequest
    .omit({
      ...{
        kind: true,
        source: true,
        base: true,
        workingDirectory: true,
        hub: true,
        out: true,
        file: true,
      },
      ...{ imatrix: true, calibration: true, mtp: true, card: true, addRebuilt: true },
      ...{ keepSource: true, keepMoments: true, stream: true, assembly: true, called: true },
      ...{ overwrite: true, replaceTypes: true, dryRun: true, isStrict: true },
    })
    .extend({
      name: baseName.optional(),
      recipe: z.strictObject({ plain: recipeFile }).optional(),
    }),
  calibration: calibrationRequest.omit({ files: true }).optional(),
  /** The user's calibration texts, which a member pulls from the coordinator. */
  texts: z.array(text.extend({ name: baseName, ...smallFile.shape })).max(256),
});

const layerCoverage = z.strictObject({
  ...{ layer: count, experts: count, least: count, median: z.number() },
  ...{ belowFloor: count, below: z.array(count) },
});

/** What a run has computed, and nothing that the coordinator can derive from the source. The same on every machine. */
export const delivery = z.strictObject({
  imatrix: smallFile.optional(),
  moments: lockFile.shape.lock.shape.moments,
  coverage: z.strictObject({ floor: count, layers: z.array(layerCoverage) }).optional(),
  perplexity: z.strictObject({ value: z.number(), error: z.number(), tokens: count }).optional(),
  /** With the mixes that were found. */
  recipe: recipeFile.optional(),
  outputs: z.array(
    z.strictObject({
      file: z.string().max(255),
      sha256,
      /** The SHA-256 of each extent, in the order of the file. */
      extents: z.array(sha256),
      score: checkedScore.optional(),
    }),
  ),
  /** Only from `quantize --best`: the plain types that it has scored for comparison. */
  plainTypes: z
    .array(z.strictObject({ name: baseName, bytes: count, kld: checkedScore.shape.all.shape.kld }))
    .optional(),
});

/** Who has made a delivery. */
const makers = z.strictObject({
  /** As the release may name them. */
  names: z.array(z.string()),
  seconds: z.number(),
  comparisons: z.array(comparison),
});

/** What the coordinator needs to resume a spread run, or to repeat a finished one. */
export const spreadState = z.strictObject({
  v: z.literal(1),
  /** The id of the assignment, without its `compatVersion`. */
  run: z.string(),
  /** By peer id: how far that machine has got, 0 to 1. */
  shares: z.record(z.string(), z.number().min(0).max(1)),
  /** Set once all outputs are in the folder. */
  collected: z.strictObject({ delivery, makers }).optional(),
});

export type Assignment = z.infer<typeof assignment>;
export type Delivery = z.infer<typeof delivery>;
export type Makers = z.infer<typeof makers>;
export type SpreadState = z.infer<typeof spreadState>;
