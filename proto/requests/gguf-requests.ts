/**
 * The schemas of requests that split, merge and retouch GGUFs without quantizing. Read next: requests.ts.
 */

import * as z from 'zod';
import { allowedDefects } from './allowed-defects.ts';

// Longer than any path that a person types.
const path = z.string().min(1).max(4096);
// More tensors than a GGUF can have.
const TENSORS_MAX = 2 ** 31 - 1;
const SETTINGS_MAX = 256;
// Longer texts, such as chat templates, come from files. The request as a whole has its own limit.
const SETTING_CHARACTERS_MAX = 65_536;
const KEY_CHARACTERS_MAX = 65_535;
const setting = z.string().min(1).max(SETTING_CHARACTERS_MAX);

const common = {
  /** Absolute path of the GGUF; any part of a split one stands for the whole. */
  source: path,
  overwrite: z.boolean().default(false),
};

/** Splits a whole GGUF into parts with at most this many tensors, or this many bytes of them. */
export const splitRequest = z.strictObject({
  ...common,
  kind: z.literal('split'),
  /** Absolute path with which each part's name starts: `<out>-00001-of-00003.gguf`. */
  out: path,
  /** Cannot be combined with `maxBytes`; 128 if neither is given. */
  maxTensors: z.number().int().min(1).max(TENSORS_MAX).optional(),
  maxBytes: z.number().int().min(1).max(Number.MAX_SAFE_INTEGER).optional(),
  /** Whether the first part has only metadata. */
  noTensorFirstSplit: z.boolean().default(false),
  /** Whether to list the parts and their sizes, and write nothing. */
  dryRun: z.boolean().default(false),
});

/** Joins the parts of a split GGUF. */
export const mergeRequest = z.strictObject({
  ...common,
  kind: z.literal('merge'),
  /** Absolute path of the output file. */
  out: path,
});

/** Changes metadata of a GGUF; its tensors are copied as they are. */
export const metadataEditRequest = z.strictObject({
  ...common,
  kind: z.literal('retouch'),
  /** Absolute path of the output file; without it `source` is replaced. */
  out: path.optional(),
  /** `KEY=TYPE:VALUE`, in the order of the command line. */
  set: z.array(setting).max(SETTINGS_MAX).default([]),
  remove: z.array(z.string().min(1).max(KEY_CHARACTERS_MAX)).max(SETTINGS_MAX).default([]),
  /** `general.name`. */
  name: setting.optional(),
  /** Absolute path of a file that becomes `tokenizer.chat_template`. */
  chatTemplate: path.optional(),
  /** Whether keys that describe the tensors, and types of keys, may change. */
  force: z.boolean().default(false),
  allow: allowedDefects,
});

export type SplitRequest = z.infer<typeof splitRequest>;
export type MergeRequest = z.infer<typeof mergeRequest>;
export type MetadataEditRequest = z.infer<typeof metadataEditRequest>;
export type GgufRequest = SplitRequest | MergeRequest | MetadataEditRequest;
