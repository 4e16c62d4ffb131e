/**
 * Asks a hub where to upload files, with the batch API of Git LFS.
 *
 *   digests and sizes ──▶ requestUploads ──▶ signed addresses of the files that the storage lacks
 *
 * Anybody who has such an address can write to it, so no message may quote one.
 */

import * as z from 'zod';
import { FaultError } from '../../../../proto/fault.ts';
import type { StoredFile } from '../../../ports/index.ts';
import { hubFaults } from '../hub-faults.ts';
import type { HubTransport } from '../hub-transport.ts';

/** As many files as the hub's own tools name in one request. */
const FILES_MAX = 100;
const LFS_TRANSFERS = ['basic', 'multipart'];
const LFS_TYPE = 'application/vnd.git-lfs+json';
export const LFS_HEADERS = { accept: LFS_TYPE, 'content-type': LFS_TYPE } as const;

// `fetch` would quote an address with a login in its error.
const address = z.url({ protocol: /^https?$/ }).refine((url) => !/^\w+:\/\/[^/?]*@/.test(url));

const wholeUpload = z.object({
  kind: z.literal('whole'),
  url: address,
  headers: z.record(z.string(), z.string()),
});

export const multipartUpload = z.object({
  kind: z.literal('multipart'),
  partBytes: z.int().positive(),
  parts: z.array(z.object({ number: z.int(), url: address })),
  /** A request to this address joins the parts. */
  completionUrl: address,
});

const upload = z.discriminatedUnion('kind', [wholeUpload, multipartUpload]);

export type MultipartUpload = z.infer<typeof multipartUpload>;
export type Upload = z.infer<typeof upload>;

const action = z.object({
  href: z.string(),
  header: z.record(z.string(), z.coerce.string()).nullish(),
});

const batchReply = z.object({
  transfer: z.string().nullish(),
  objects: z.array(
    z.object({
      oid: z.string(),
      error: z.object({ message: z.string() }).nullish(),
      actions: z.object({ upload: action.nullish() }).nullish(),
    }),
  ),
});

/** Splits files into groups that fit one request. */
export function inBatches<File>(files: readonly File[]): File[][] {
  const count = Math.ceil(files.length / FILES_MAX);
  return Array.from({ length: count }, (_, at) =>
    files.slice(at * FILES_MAX, (at + 1) * FILES_MAX),
  );
}

/**
 * Each call begins new uploads, which know nothing of the parts of earlier ones.
 * @returns the uploads of the files that the storage lacks
 */
export async function requestUploads(
  transport: HubTransport,
  files: readonly StoredFile[],
  signal: AbortSignal,
): Promise<Map<StoredFile, Upload>> {
  const uploads = new Map<StoredFile, Upload>();
  for (const batch of inBatches(files)) {
    const { objects } = await requestBatch(transport, batch, LFS_TRANSFERS, signal);
    for (const file of batch) {
      const object = objects.find(({ oid }) => oid === file.sha256);
      const why = object === undefined ? 'no reason given' : object.error?.message;
      if (why !== undefined) throw unexpected(file, transport.mask(why));
      const offered = object?.actions?.upload;
      if (!offered) continue;
      const href = throughEndpoint(offered.href, transport.hubUrl);
      uploads.set(file, uploadOf(file, { ...offered, href }));
    }
  }
  return uploads;
}

/** The SHA-256s of the files that the storage has. */
export async function findStored(
  transport: HubTransport,
  files: readonly StoredFile[],
  signal: AbortSignal,
): Promise<Set<string>> {
  const uploads = await requestUploads(transport, files, signal);
  return new Set(files.filter((file) => !uploads.has(file)).map(({ sha256 }) => sha256));
}

/** A proxying mirror passes on the addresses of huggingface.co, which would bypass it. */
export function throughEndpoint(url: string, hubUrl: string): string {
  return url.replace(/^https:\/\/huggingface\.co(?=\/)/, () => hubUrl);
}

/** Where to get tokens for Xet; undefined if the storage has the file, or does not take it through Xet. */
export async function findXetTokenUrl(
  transport: HubTransport,
  file: StoredFile,
  signal: AbortSignal,
): Promise<string | undefined> {
  const transfers = [...LFS_TRANSFERS, 'xet'];
  const { transfer, objects } = await requestBatch(transport, [file], transfers, signal);
  const href = transfer === 'xet' ? objects[0]?.actions?.upload?.href : undefined;
  return href && throughEndpoint(href, transport.hubUrl);
}

async function requestBatch(
  transport: HubTransport,
  files: readonly StoredFile[],
  transfers: readonly string[],
  signal: AbortSignal,
): Promise<z.infer<typeof batchReply>> {
  const url = `${transport.hubUrl}/${transport.repository}.git/info/lfs/objects/batch`;
  const body = JSON.stringify({
    operation: 'upload',
    transfers,
    hash_algo: 'sha_256',
    ref: { name: 'main' },
    objects: files.map(({ sha256, bytes }) => ({ oid: sha256, size: bytes })),
  });
  const reply = await transport.fetch(url, { method: 'POST', headers: LFS_HEADERS, body, signal });
  return await parseReply(reply, batchReply, 'LFS batch');
}

/** @throws FaultError QD-2509 */
export async function parseReply<Reply>(
  reply: Response,
  schema: z.ZodType<Reply>,
  name: string,
): Promise<Reply> {
  const parsed = schema.safeParse(await reply.json().catch(() => undefined));
  if (parsed.success) return parsed.data;
  throw new FaultError(hubFaults.unexpectedReply, { why: `the ${name} response is malformed` });
}

function uploadOf(file: StoredFile, { href, header }: z.infer<typeof action>): Upload {
  const { chunk_size: chunkSize, ...headers } = header ?? {};
  const parts = Object.entries(headers)
    .filter(([key]) => /^\d{1,9}$/.test(key))
    .map(([key, url]) => ({ number: Number(key), url }))
    .sort((a, b) => a.number - b.number);
  const { data } = upload.safeParse(
    chunkSize === undefined
      ? { kind: 'whole', url: href, headers }
      : { kind: 'multipart', partBytes: Number(chunkSize), parts, completionUrl: href },
  );
  if (data === undefined) throw unexpected(file, 'an invalid upload address or part size');
  if (data.kind === 'multipart' && parts.length !== Math.ceil(file.bytes / data.partBytes)) {
    throw unexpected(file, 'the number of parts does not match the file');
  }
  return data;
}

export function unexpected({ file }: StoredFile, why: string): FaultError {
  return new FaultError(hubFaults.unexpectedReply, { file, why });
}
