/**
 * Uploads: the loopback hub's side of making a repository and of a commit to it.
 *
 *   create, preupload, LFS batch, PUT, commit ──▶ Repository that the hub then serves
 */

import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { refuse, send, sendJson } from './answers.ts';
import { type Habits, sign } from './habits.ts';
import { memoryRepository, type Repository } from './repository.ts';

export interface Uploads {
  /** Content of every file of every repository that was made here. */
  readonly repositories: Map<string, { readonly private: boolean; files: Map<string, Uint8Array> }>;
  /** What the storage has, by SHA-256. */
  readonly objects: Map<string, Uint8Array>;
  /** Parts of objects that come in several, by upload and number. */
  readonly parts: Map<string, Uint8Array>;
  /** Bytes that were sent to the storage, request by request. */
  readonly puts: number[];
  /** The number of multipart uploads. Each batch request begins new ones, which have no parts. */
  begun: number;
  /** The title of each commit, and what its repository had afterwards. */
  readonly commits: { readonly title: string; readonly repository: Repository }[];
}

export interface UploadHub {
  readonly url: string;
  readonly storageUrl: string;
  readonly uploads: Uploads;
  readonly habits: Habits;
  serve(repository: Repository): void;
  commitOf(name: string): string | undefined;
}

interface Asking {
  readonly at: 'hub' | 'storage';
  readonly method: string;
  readonly path: string;
  /** Whether the token may write. */
  readonly mayWrite: boolean;
}

// What git itself keeps on the real hub, and these endings never.
const REGULAR_BYTES_MAX = 100_000;
const LFS_NAME = /\.(gguf|safetensors)$/;

/** Answers what belongs to an upload; false for everything else. */
export async function answerUpload(
  hub: UploadHub,
  { at, method, path, mayWrite }: Asking,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<boolean> {
  const answer = routeOf(at, method, path);
  if (answer === undefined) return false;
  if (at === 'hub' && !mayWrite) {
    refuse(response, 403, 'Forbidden');
    return true;
  }
  const parts: Buffer[] = [];
  for await (const part of request) parts.push(part as Buffer);
  answer(hub, Buffer.concat(parts), response);
  return true;
}

type Answer = (hub: UploadHub, body: Buffer, response: ServerResponse) => void;

function routeOf(at: 'hub' | 'storage', method: string, path: string): Answer | undefined {
  const [, oid, number] = /^\/lfs\/([0-9a-f]{64})(?:\/(\d+))?$/.exec(path) ?? [];
  if (at === 'storage') return method === 'PUT' && oid !== undefined ? put(oid, number) : undefined;
  if (method !== 'POST') return undefined;
  if (path === '/api/repos/create') return create;
  if (oid !== undefined) return complete(oid);
  const [, name = '', what] =
    /^\/api\/models\/([^/]+\/[^/]+)\/(preupload|commit)\//.exec(path) ?? [];
  if (what === 'preupload') return preupload;
  if (what === 'commit') return commit(name);
  return /\.git\/info\/lfs\/objects\/batch$/.test(path) ? batch : undefined;
}

function create({ uploads, serve, url }: UploadHub, body: Buffer, response: ServerResponse): void {
  const { organization, name, visibility } = JSON.parse(body.toString()) as Record<string, string>;
  const full = `${organization}/${name}`;
  uploads.repositories.set(full, { private: visibility === 'private', files: new Map() });
  const access = visibility === 'private' ? 'private' : 'open';
  serve(memoryRepository({}, { name: full, access }));
  sendJson(response, { url: `${url}/${full}`, id: full });
}

function preupload(_: UploadHub, body: Buffer, response: ServerResponse): void {
  const { files } = JSON.parse(body.toString()) as { files: { path: string; size: number }[] };
  const modeOf = ({ path, size }: { path: string; size: number }): string =>
    size > REGULAR_BYTES_MAX || LFS_NAME.test(path) ? 'lfs' : 'regular';
  sendJson(response, {
    files: files.map((file) => ({ path: file.path, uploadMode: modeOf(file) })),
  });
}

function batch(
  { uploads, storageUrl, url, habits }: UploadHub,
  body: Buffer,
  response: ServerResponse,
): void {
  const { objects, transfers } = JSON.parse(body.toString()) as {
    objects: { oid: string; size: number }[];
    transfers: string[];
  };
  const usesXet = habits.offersXet && transfers.includes('xet');
  const uploadOf = (oid: string, size: number): object => {
    if (usesXet) return { href: `${url}/xet-token` };
    const { partBytes, putSeconds, partSeconds } = habits;
    if (size <= partBytes) return { href: `${storageUrl}/lfs/${oid}?${sign(habits, putSeconds)}` };
    const query = `upload=${++uploads.begun}&${sign(habits, partSeconds)}`;
    const parts = Array.from({ length: Math.ceil(size / partBytes) }, (_, at) => [
      String(at + 1).padStart(5, '0'),
      `${storageUrl}/lfs/${oid}/${at + 1}?${query}`,
    ]);
    const header = { chunk_size: String(partBytes), ...Object.fromEntries(parts) };
    return { href: `${url}/lfs/${oid}?${query}`, header };
  };
  sendJson(response, {
    transfer: usesXet ? 'xet' : 'basic',
    objects: objects.map(({ oid, size }) => ({
      oid,
      size,
      ...(uploads.objects.has(oid) ? {} : { actions: { upload: uploadOf(oid, size) } }),
    })),
  });
}

function put(oid: string, number: string | undefined): Answer {
  return ({ uploads }, body, response) => {
    uploads.puts.push(body.length);
    if (number !== undefined) uploads.parts.set(partName(response, number), body);
    else if (digestOf(body) === oid) uploads.objects.set(oid, body);
    else return send(response, 400, 'other bytes than were announced');
    send(response, 200, '', { etag: etagOf(body) });
  };
}

function complete(oid: string): Answer {
  return ({ uploads }, body, response) => {
    const { parts } = JSON.parse(body.toString()) as {
      parts: { partNumber: number; etag: string }[];
    };
    const found = parts.flatMap(({ partNumber, etag }) => {
      const part = uploads.parts.get(partName(response, partNumber));
      return part !== undefined && etagOf(part) === etag ? [part] : [];
    });
    if (found.length < parts.length) return send(response, 400, 'InvalidPart');
    const whole = Buffer.concat(found);
    if (digestOf(whole) !== oid) return send(response, 400, 'other bytes than were announced');
    uploads.objects.set(oid, whole);
    sendJson(response, {});
  };
}

function partName({ req }: ServerResponse, number: number | string): string {
  return `${/upload=(\d+)/.exec(req.url ?? '')?.[1]} ${number}`;
}

function etagOf(part: Uint8Array): string {
  return `"${digestOf(part).slice(0, 32)}"`;
}

interface CommitLine {
  readonly key: string;
  readonly value: {
    readonly path: string;
    readonly content?: string;
    readonly oid?: string;
    readonly parentCommit?: string;
    readonly summary?: string;
  };
}

function commit(name: string): Answer {
  return (hub, body, response) => {
    const made = hub.uploads.repositories.get(name);
    if (made === undefined) return refuse(response, 404, 'RepoNotFound');
    const [header, ...lines] = body
      .toString()
      .split('\n')
      .map((line) => JSON.parse(line) as CommitLine);
    if (header?.value.parentCommit !== hub.commitOf(name))
      return send(response, 412, 'A commit has happened since.');
    const lacking = applyLines(lines, made.files, hub.uploads);
    if (lacking !== undefined) return send(response, 400, `no ${lacking.key} of that name`);
    const repository = memoryRepository(Object.fromEntries(made.files), {
      name,
      access: made.private ? 'private' : 'open',
    });
    hub.serve(repository);
    hub.uploads.commits.push({ title: String(header?.value.summary), repository });
    sendJson(response, {
      commitOid: repository.commit,
      commitUrl: `${hub.url}/${name}/commit/${repository.commit}`,
    });
  };
}

/** Changes nothing if a line names something that the hub lacks, and returns that line. */
function applyLines(
  lines: readonly CommitLine[],
  files: Map<string, Uint8Array>,
  uploads: Uploads,
): CommitLine | undefined {
  const lacking = lines.find(({ key, value }) =>
    key === 'deletedFile' ? !files.has(value.path) : contentOf(key, value, uploads) === undefined,
  );
  if (lacking !== undefined) return lacking;
  for (const { key, value } of lines) {
    const content = contentOf(key, value, uploads);
    if (content === undefined) files.delete(value.path);
    else files.set(value.path, content);
  }
  return undefined;
}

function contentOf(
  key: string,
  { content, oid }: CommitLine['value'],
  { objects }: Uploads,
): Uint8Array | undefined {
  if (key === 'file') return Buffer.from(content ?? '', 'base64');
  return key === 'lfsFile' ? objects.get(oid ?? '') : undefined;
}

function digestOf(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}
