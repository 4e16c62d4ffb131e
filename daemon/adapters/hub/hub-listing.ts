/**
 * Lists the files of a repository at one commit.
 *
 *   transport, commit ──▶ listByApi   ──▶ every file, by path
 *                     └─▶ listByNames ──▶ files with usual names, if the hub has no list
 *
 * Some companies' proxies serve a hub's files but not its API, or have an older copy of the API's responses.
 * Then each file is asked for by name. Read next: hub-file.ts, open-repository.ts.
 */

import { FaultError } from '../../../proto/fault.ts';
import { hubFaults } from './hub-faults.ts';
import { badListing, fileOfEntry, fileOfReply, type HubFile, sizeOfReply } from './hub-file.ts';
import { HubRepository, readInto } from './hub-repository.ts';
import type { HubTransport } from './hub-transport.ts';

type HubFiles = ReadonlyMap<string, HubFile>;

// A repository may have thousands of files from training, which nobody reads.
const FILES_MAX = 100_000;
const INDEX_FILE = 'model.safetensors.index.json';
// The limit of the reader of checkpoints.
const INDEX_BYTES_MAX = 32_000_000;
// Files that a checkpoint or a release of it needs. The templates are those that
// `transformers` knows by name.
const USUAL_FILES = [
  ...[
    'config.json',
    'adapter_config.json',
    'generation_config.json',
    'model.safetensors',
    INDEX_FILE,
  ],
  ...['tokenizer.json', 'tokenizer_config.json', 'special_tokens_map.json', 'added_tokens.json'],
  ...['tokenizer.model', 'vocab.json', 'merges.txt', 'chat_template.jinja', 'chat_template.json'],
  ...['additional_chat_templates/tool_use.jinja', 'additional_chat_templates/rag.jinja'],
  ...['preprocessor_config.json', 'processor_config.json', 'tiktoken.model', 'tekken.json'],
  ...[
    'modules.json',
    '1_Pooling/config.json',
    '1_LogitScore/config.json',
    'sentencepiece.bpe.model',
  ],
  ...['adapter_model.safetensors', 'adapter_model.bin', 'adapters.safetensors'],
  ...['README.md', 'LICENSE', 'LICENSE.txt', 'LICENSE.md', 'COPYING'],
];
// These are looked for only beside modules.json.
const EMBEDDER_FILES = [
  'config_sentence_transformers.json',
  'sentence_bert_config.json',
  'vocab.txt',
  '2_Dense/config.json',
  '2_Dense/model.safetensors',
  '3_Dense/config.json',
  '3_Dense/model.safetensors',
];
// These are looked for only if the top has no tokenizer.json.
const COMPAT_FILES = [
  ...['tokenizer.json', 'tokenizer_config.json', 'special_tokens_map.json', 'added_tokens.json'],
  ...['chat_template.jinja', 'chat_template.json'],
].map((name) => `tokenizer-compat/${name}`);
const PYTORCH_INDEX = 'pytorch_model.bin.index.json';
const PART = /^(.*-)(\d{5})(-of-(\d{5})\.gguf)$/;
// The hub lists the files of a gated repository to everybody, but not their digests.
const HIDDEN_DIGEST = /^\*+$/;
const REQUESTS_AT_ONCE = 6;
// The largest checkpoints have 200 files.
const REQUESTS_MAX = 1_000;

/** @throws FaultError QD-25xx */
export async function listByApi(
  transport: HubTransport,
  commit: string,
  fetch: typeof globalThis.fetch,
  signal: AbortSignal | undefined,
): Promise<HubFiles> {
  const { repository, hubUrl } = transport;
  const { listFiles } = await import('@huggingface/hub');
  const files = new Map<string, HubFile>();
  const repo = { type: 'model', name: repository } as const;
  for await (const entry of listFiles({ repo, revision: commit, recursive: true, hubUrl, fetch })) {
    if (entry.type !== 'file') continue;
    // The file's own headers give either the digest, or the reason why this caller may not have it.
    const file = HIDDEN_DIGEST.test(entry.lfs?.oid ?? entry.xetHash ?? '')
      ? await describeFile(transport, commit, entry.path, signal)
      : fileOfEntry(entry);
    files.set(file.file, file);
    if (files.size > FILES_MAX) throw badListing(repository, `more than ${FILES_MAX} files`);
  }
  return files;
}

/**
 * If SOURCE names a file, only that one and its parts are looked for. If it names a folder, all are looked for there.
 * @returns no file if the hub has none of them at the commit
 * @throws FaultError QD-25xx
 */
export async function listByNames(
  transport: HubTransport,
  commit: string,
  {
    file: named,
    folder,
  }: { readonly file?: string | undefined; readonly folder?: string | undefined },
  signal: AbortSignal | undefined,
): Promise<HubFiles> {
  const prefix = folder === undefined ? '' : `${folder}/`;
  const files = new Map<string, HubFile>();
  const ask = async (names: readonly string[]): Promise<void> => {
    if (names.length > REQUESTS_MAX) {
      throw badListing(transport.repository, `more than ${REQUESTS_MAX} files`);
    }
    for (let at = 0; at < names.length; at += REQUESTS_AT_ONCE) {
      const asked = names.slice(at, at + REQUESTS_AT_ONCE);
      const found = await Promise.all(
        asked.map((name) => askFile(transport, commit, prefix + name, signal)),
      );
      for (const file of found) if (file !== undefined) files.set(file.file, file);
      // A repository with none of the first files has none of the others.
      if (files.size === 0) return;
    }
  };
  await ask(named === undefined ? USUAL_FILES : partsOfName(named));
  const has = (name: string): boolean => files.has(prefix + name);
  if (has('modules.json')) await ask(EMBEDDER_FILES);
  if (has('config.json') && !has('tokenizer.json')) await ask(COMPAT_FILES);
  const hasWeights = has('model.safetensors') || has(INDEX_FILE);
  if (has('config.json') && !hasWeights) await ask(['pytorch_model.bin', PYTORCH_INDEX]);
  const index = files.get(prefix + INDEX_FILE) ?? files.get(prefix + PYTORCH_INDEX);
  if (index !== undefined) {
    const repository = new HubRepository(transport, commit, files);
    await ask(await shardsOf(repository, index, signal));
  }
  return files;
}

/** Undefined if the hub has no such file. */
async function askFile(
  transport: HubTransport,
  commit: string,
  file: string,
  signal: AbortSignal | undefined,
): Promise<HubFile | undefined> {
  try {
    return await describeFile(transport, commit, file, signal);
  } catch (error) {
    if (error instanceof FaultError && error.kind === hubFaults.fileMissing) return undefined;
    throw error;
  }
}

async function describeFile(
  transport: HubTransport,
  commit: string,
  file: string,
  signal: AbortSignal | undefined,
): Promise<HubFile> {
  const reply = await transport.head(commit, file, signal);
  const size =
    sizeOfReply(reply) ??
    (await (await transport.sendWhole(reply.url, { signal, file })).blob()).size;
  return fileOfReply(file, reply, size);
}

/** The files in the index; the reader of checkpoints reports its faults. */
async function shardsOf(
  repository: HubRepository,
  index: HubFile,
  signal: AbortSignal | undefined,
): Promise<readonly string[]> {
  if (index.bytes > INDEX_BYTES_MAX) return [];
  const bytes = new Uint8Array(index.bytes);
  await readInto(repository, index, 0, bytes, signal);
  const text = new TextDecoder().decode(bytes);
  return [...new Set(text.match(/(?<=:\s*")[\w.-]+\.(?:safetensors|bin)(?=")/g))];
}

/** The names of all parts of the split GGUF that `named` belongs to. */
function partsOfName(named: string): readonly string[] {
  const [, stem, , ending, count] = PART.exec(named) ?? [];
  if (stem === undefined) return [named];
  const numbers = Array.from({ length: Number(count) }, (_, index) => index + 1);
  return numbers.map((number) => `${stem}${String(number).padStart(5, '0')}${ending}`);
}
