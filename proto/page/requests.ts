/**
 * All that the dashboard may ask for. Its server turns these into arguments, and accepts no others.
 *
 *   page ──▶ these schemas ──▶ commands.ts ──▶ the command line, with --json
 */

import * as z from 'zod';
import { findDefect } from '../defects.ts';
import { pauseSeconds } from '../reports/upkeep.ts';
import { cacheType } from '../requests/cache-types.ts';

// Longer than any path or address. No argument of a process can contain NUL.
const text = z
  .string()
  .min(1)
  .max(4096)
  .refine((value) => !value.includes('\0'), 'it contains a NUL character');
// From the smallest size that the options can express, up to 16 TiB.
const bytes = z
  .number()
  .int()
  .min(2 ** 20)
  .max(2 ** 44);
const run = z.number().int().min(1);

const model = z.strictObject({ source: text, base: text.optional() });
const memory = z.strictObject({
  vramBytes: bytes.optional(),
  fitsBytes: bytes.optional(),
  context: z.number().int().min(1).max(1e8).optional(),
  cacheType: cacheType.optional(),
});

export const pageChoice = model.extend({ memory });

export const pageJob = model.extend({
  output: memory.extend({
    type: z
      .string()
      .regex(/^[A-Z][A-Z0-9_]{1,15}$/)
      .optional(),
    chunks: z.number().int().min(1).max(1000).optional(),
    best: z.literal(true).optional(),
    allowRequantize: z.literal(true).optional(),
  }),
  /** The codes of the defects that the user has accepted. */
  allow: z
    .array(z.string().refine(findDefect, 'it is not the code of a defect'))
    .max(32)
    .optional(),
  folder: text,
});

/** A file is named by its run and its name, so that the page cannot send any other file to a server. */
export const pageImport = z.discriminatedUnion('program', [
  z.strictObject({ run, file: text, program: z.literal('ollama'), name: text }),
  z.strictObject({ run, file: text, program: z.literal('lm-studio') }),
]);

export const pageCancelImport = z.strictObject({ run, file: text });

/** A failed run, or with `file` the failed import of one of its results. */
export const pageDismissal = z.strictObject({ run, file: text.optional() });

/** A result that the page no longer lists. Its files are not touched. */
export const pageForgotten = z.strictObject({ run, file: text });

export const pageFolder = z.strictObject({
  path: text.optional(),
  showsHidden: z.boolean().optional(),
});

/** `vramBytes` is 0 for a computer without a card. */
export const pageMemory = z.strictObject({
  ramBytes: bytes.optional(),
  vramBytes: bytes.or(z.literal(0)).optional(),
  context: memory.shape.context,
});

/** null forgets a value, and an absent one stays. */
export const pageMemoryChange = z.strictObject({
  ramBytes: pageMemory.shape.ramBytes.nullable(),
  vramBytes: pageMemory.shape.vramBytes.nullable(),
  context: pageMemory.shape.context.nullable(),
});

export const pagePause = z.strictObject({ machine: text.optional(), seconds: pauseSeconds });

export const pageGpu = z.strictObject({ gpu: z.enum(['on', 'off']) });

export const pageClean = z.strictObject({ dryRun: z.boolean() });

/** null forgets the token. */
export const pageToken = z.strictObject({
  token: z
    .string()
    .regex(/^[!-~]{1,512}$/, 'a token is one word of letters and digits')
    .nullable(),
});

export const pageLan = z.strictObject({ isOpen: z.boolean() });

/** The variables that a service lacks, and that the page's commands need. */
export const PAGE_VARIABLES =
  /^(HF_\w+|HUGGING_?FACE_\w+|TRANSFORMERS_OFFLINE|(https?|no|all)_proxy|OLLAMA_HOST|XDG_CACHE_HOME|SSL_CERT_(FILE|DIR)|\w+_CA_BUNDLE|NODE_EXTRA_CA_CERTS|WSL_\w+|QUANTD_SCORE_CHUNKS)$/i;

/** What `quantd dashboard` hands to the daemon. The page cannot send it. */
export const pageEnvironment = z.strictObject({
  variables: z.record(z.string().regex(PAGE_VARIABLES), z.string()),
  /** Relative paths start here. */
  directory: text,
});

export type PageChoice = z.infer<typeof pageChoice>;
export type PageJob = z.infer<typeof pageJob>;
export type PageMemory = z.infer<typeof pageMemory>;
export type PageMemoryChange = z.infer<typeof pageMemoryChange>;
export type PageImport = z.infer<typeof pageImport>;
export type PageEnvironment = z.infer<typeof pageEnvironment>;
