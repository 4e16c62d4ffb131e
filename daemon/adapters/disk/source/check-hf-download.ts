/** Compares a folder that `hf download` has written with its records (hf-records.ts). Filters often leave out files. */

import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { defects } from '../../../../proto/defects.ts';
import { decodeLeniently } from '../../../../proto/encoding/decode-text.ts';
import { defect, type Notice } from '../../../../proto/events/notices.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { blobName } from './blob-name.ts';
import type { FileIdentity } from './file-identity.ts';
import type { HfRecords, RecordedDigest, Tree } from './hf-records.ts';
import { sourceFaults } from './source-faults.ts';

export interface MissingFiles {
  /** Without these, a GGUF loads but behaves differently: it has no chat template, or pools its embeddings otherwise. */
  readonly essential: readonly string[];
  /** These may change its metadata or its vocabulary. */
  readonly optional: readonly string[];
}

const TEMPLATES = ['chat_template.jinja', 'chat_template.json'];
// Qwen4 has its tokenizer and its template in this folder.
const COMPAT = 'tokenizer-compat/';
const ESSENTIAL =
  /^(?:tokenizer_config\.json|modules\.json|\d+_\w+\/config\.json|\d+_Dense\/model\.safetensors)$/;
const OPTIONAL = new Set([
  ...TEMPLATES,
  'README.md',
  'added_tokens.json',
  'config_sentence_transformers.json',
  'generation_config.json',
  'preprocessor_config.json',
  'processor_config.json',
  'sentence_bert_config.json',
  'special_tokens_map.json',
  'tekken.json',
  'tokenizer.json',
  'tokenizer.model',
]);
const NAMED_TEMPLATE = /^additional_chat_templates\/[^/]+\.jinja$/;
// These are hashed when the source is opened. A run hashes the weights anyway.
const SMALL_FILE = /(?<!\.index)\.(?:json|jinja|model|txt)$/;
const SMALL_BYTES_MAX = 64 << 20;
const CONFIG_BYTES_MAX = 16 << 20;
// A downloader writes its record just after the file, and some file systems round times to 2 s.
const GRAIN_MS = 2_000;

/** The repository's files that change a GGUF and are not in the folder. */
export async function findMissingFiles(
  folder: string,
  tree: Tree,
  present: ReadonlyMap<string, { readonly bytes: number }>,
): Promise<MissingFiles> {
  const missing = [...tree.keys()].filter((file) => !present.has(file));
  const needsTemplate = !(await hasChatTemplate(folder, present));
  const compat = `${COMPAT}tokenizer.json`;
  const usesCompat = tree.has(compat) && !present.has('tokenizer.json');
  const nameOf = (file: string): string =>
    usesCompat && file.startsWith(COMPAT) ? file.slice(COMPAT.length) : file;
  const isEssential = (file: string): boolean =>
    (usesCompat && file === compat) ||
    ESSENTIAL.test(nameOf(file)) ||
    (needsTemplate && TEMPLATES.includes(nameOf(file)));
  const isOptional = (file: string): boolean =>
    OPTIONAL.has(nameOf(file)) || NAMED_TEMPLATE.test(nameOf(file));
  return {
    essential: missing.filter(isEssential),
    optional: missing.filter((file) => !isEssential(file) && isOptional(file)),
  };
}

export async function hasChatTemplate(
  folder: string,
  present: ReadonlyMap<string, { readonly bytes: number }>,
): Promise<boolean> {
  const usesCompat = !present.has('tokenizer.json') && present.has(`${COMPAT}tokenizer.json`);
  const prefix = usesCompat ? COMPAT : '';
  if (TEMPLATES.some((file) => present.has(file) || present.has(prefix + file))) return true;
  const config = `${prefix}tokenizer_config.json`;
  if ((present.get(config)?.bytes ?? Infinity) > CONFIG_BYTES_MAX) return false;
  const text = await readFile(join(folder, config)).then(decodeLeniently, () => '');
  return /"chat_template"\s*:\s*["[{]/.test(text);
}

export function describeMissing(files: readonly string[], repository: string): string {
  const [they, them] = files.length === 1 ? ['it was', 'it'] : ['they were', 'them'];
  return `the repository also has ${files.join(', ')}, but ${they} not downloaded, so the GGUF may differ from one made with ${them}; run hf download ${repository} ${files.join(' ')}`;
}

function noteMissing({ essential, optional }: MissingFiles, repository = 'REPOSITORY'): Notice[] {
  if (essential.length === 0)
    return optional.length === 0 ? [] : [describeMissing(optional, repository)];
  const hint = `run hf download ${repository} ${[...essential, ...optional].join(' ')}`;
  return [defect(defects.incompleteDownload, { why: essential.join(', '), hint })];
}

/** @returns notices about missing files, and about small files that differ from their download */
export async function checkHfDownload(
  folder: string,
  records: HfRecords,
  files: ReadonlyMap<string, FileIdentity>,
  repository: string | undefined,
): Promise<Notice[]> {
  const found = records.tree && (await findMissingFiles(folder, records.tree, files));
  const notices = found === undefined ? [] : noteMissing(found, repository);
  for (const [file, { bytes }] of files) {
    const isRead = !file.includes('/') || file.startsWith(COMPAT) || ESSENTIAL.test(file);
    const matters = isRead && SMALL_FILE.test(file);
    const recorded = matters && bytes <= SMALL_BYTES_MAX && (await records.findDigest(file));
    if (recorded && !(await matches(join(folder, file), bytes, recorded)))
      notices.push(describeChanged(file));
  }
  return notices;
}

/**
 * Compares the digest of a weights file with the recorded one.
 * @returns a notice if somebody has written to the file since, perhaps on purpose
 * @throws FaultError QD-6213 if it differs although nobody has
 */
export function checkWeightsDigest(
  file: string,
  { mtimeNs, ctimeNs }: FileIdentity,
  sha256: string,
  { digest, downloadedMs }: RecordedDigest,
): string | undefined {
  // A small file outside of LFS has git's object id.
  if (digest.length !== sha256.length || digest === sha256) return undefined;
  const changedMs = Number((mtimeNs > ctimeNs ? mtimeNs : ctimeNs) / 1_000_000n);
  if (!(changedMs <= (downloadedMs ?? 0) + GRAIN_MS)) return describeChanged(file);
  const why = `SHA-256 ${sha256}, but the repository says ${digest}`;
  throw new FaultError(sourceFaults.damagedDownload, { file, why });
}

function describeChanged(file: string): string {
  return `${file} differs from the repository's file, and is used as it is; unless you have edited it, download it again with hf download --force-download`;
}

/** A digest of 64 digits is a SHA-256, or an object id in a repository that uses SHA-256. */
async function matches(path: string, bytes: number, { digest }: RecordedDigest): Promise<boolean> {
  try {
    if ((await blobName(bytes, createReadStream(path), digest)) === digest) return true;
    return (
      createHash('sha256')
        .update(await readFile(path))
        .digest('hex') === digest
    );
  } catch {
    // The run reports an unreadable file if it needs it.
    return true;
  }
}
