/**
 * What goes to a machine that takes a whole run (`--spread`), and what comes back.
 *
 *   Assignment ──▶ the ordinary engine on that machine ──▶ Delivery, and the files that it names
 *
 * Each side parses the other's document as untrusted. Read next: formats/spread-record.ts, which has the
 * delivery, and PROTOCOL.md, "Whole runs".
 */

import * as z from 'zod';
import { recipeFile } from './formats/recipe-file.ts';
import { baseName, smallFile } from './formats/spread-record.ts';
import {
  calibrationRequest,
  type QuantizeRequest,
  type ReleaseRequest,
  releaseRequest,
} from './requests/requests.ts';

export type SpreadRequest = ReleaseRequest | QuantizeRequest;

/** In the data directory: a folder for each run that this machine has taken. */
export const ASSIGNMENTS_FOLDER = 'assignments';
/** As `Assign.description` in peer.proto. */
export const ASSIGNMENT_BYTES_MAX = 60_000;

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
      publish: true,
      keepExisting: true,
      isForecast: true,
    })
    .extend({
      name: baseName.optional(),
      recipe: z.strictObject({ plain: recipeFile }).optional(),
    }),
  calibration: calibrationRequest.omit({ files: true }).optional(),
  /** The user's calibration texts, which a member pulls from the coordinator. */
  texts: z.array(text.extend({ name: baseName, ...smallFile.shape })).max(256),
});

export type Assignment = z.infer<typeof assignment>;
