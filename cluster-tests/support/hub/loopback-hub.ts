/**
 * Loopback hub: a hub for the tests, on three ports of this machine: the hub, and two CDNs.
 *
 *   Repository, rules ──▶ startHub ──▶ LoopbackHub: url, what was asked, bytes served per file
 *
 * It answers what @huggingface/hub asks for: a revision's commit, the tree, the bytes of files by
 * ranges. For files kept by LFS it redirects to one CDN and the other by turns, which give the same bytes
 * other etags; an address that was asked for with a range is good for that range alone, and every address
 * expires (habits.ts). A rule makes an answer wrong.
 */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { FRAGMENT_BYTES } from '../../../proto/peer/peer-messages.ts';
import { refuse, send, sendJson } from './answers.ts';
import { sendContent, type Trouble } from './content.ts';
import { type Habits, refuseExpired, sign, usualHabits } from './habits.ts';
import { listModels } from './list-models.ts';
import type { Repository, RepositoryFile } from './repository.ts';
import { answerUpload, type UploadHub, type Uploads } from './uploads.ts';
import { XetStorage } from './xet.ts';

export interface Rule {
  readonly at: 'hub' | 'storage';
  /** Part of the address. */
  readonly path: string;
  /** Requests that it is applied to; then it is gone. Once where absent. */
  readonly times?: number;
  /** Requests that it lets pass before. */
  readonly after?: number;
  /** Whether it lets the requests pass that end within the first fragment, which has the header. */
  readonly sparesHeader?: true;
  readonly trouble: Trouble;
}

interface Asked {
  readonly at: 'hub' | 'storage';
  readonly host: string | undefined;
  readonly method: string;
  readonly url: string;
  readonly authorization: string | undefined;
  readonly range: string | undefined;
  /** Of the answer; 0 until there is one. */
  status: number;
}

export interface LoopbackHub {
  /** For --hub-url. */
  readonly url: string;
  readonly asked: readonly Asked[];
  /** Bytes of file content that have left, by path. */
  readonly served: ReadonlyMap<string, number>;
  /** Repositories that were made by uploads. */
  readonly uploads: Uploads;
  readonly xet: XetStorage;
  readonly habits: Habits;
  /** The most requests that the storage has had open at once. */
  readonly mostConnections: number;
  rule(rule: Rule): void;
  /** Forgets all rules. */
  calm(): void;
  /** What it serves from now on. */
  serve(repository: Repository): void;
  commitOf(name: string): string | undefined;
  deleteRepository(name: string): void;
  close(): Promise<void>;
}

/** The token that is let in everywhere; `hf_other` is known, but has accepted no licence. */
export const TOKEN = 'hf_testtoken';
/** Tokens of machines, each let in everywhere but to what is gated. */
export const MACHINE_TOKENS = ['hf_a', 'hf_b', 'hf_c', 'hf_d'];
const KNOWN_TOKENS = [TOKEN, 'hf_other', ...MACHINE_TOKENS];

interface ActiveRule extends Rule {
  left: number;
  pass: number;
}

export function startHub(...repositories: Repository[]): Promise<LoopbackHub> {
  return startHubAt('127.0.0.1', repositories);
}

/** @param address of this process in a network namespace of the test */
export async function startHubAt(
  address: string,
  repositories: readonly Repository[],
  port = 0,
): Promise<LoopbackHub> {
  const hub = new Hub(address, repositories);
  await hub.start(port);
  return hub;
}

class Hub implements LoopbackHub, UploadHub {
  readonly asked: Asked[] = [];
  readonly served = new Map<string, number>();
  readonly uploads: Uploads = {
    repositories: new Map(),
    objects: new Map(),
    parts: new Map(),
    puts: [],
    begun: 0,
    commits: [],
  };
  readonly xet = new XetStorage(() => this.storageUrl, this.uploads.objects);
  readonly habits = usualHabits();
  mostConnections = 0;
  #connections = 0;
  readonly #repositories = new Map<string, Repository>();
  readonly #rules: ActiveRule[] = [];
  readonly #hub = this.#server('hub');
  readonly #storages = [this.#server('storage'), this.#server('storage')] as const;
  readonly #address: string;
  #led = 0;

  constructor(address: string, repositories: readonly Repository[]) {
    this.#address = address;
    for (const repository of repositories) this.serve(repository);
  }

  get url(): string {
    return `http://${this.#address}:${portOf(this.#hub)}`;
  }

  get storageUrl(): string {
    return `http://${this.#address}:${portOf(this.#storages[0])}`;
  }

  rule(rule: Rule): void {
    this.#rules.push({ ...rule, left: rule.times ?? 1, pass: rule.after ?? 0 });
  }

  calm(): void {
    this.#rules.length = 0;
  }

  readonly serve = (repository: Repository): void => {
    this.#repositories.set(repository.name, repository);
  };

  commitOf(name: string): string | undefined {
    return this.#repositories.get(name)?.commit;
  }

  deleteRepository(name: string): void {
    this.#repositories.delete(name);
    this.uploads.repositories.delete(name);
  }

  async start(hubPort: number): Promise<void> {
    for (const server of [this.#hub, ...this.#storages]) {
      await once(server.listen(server === this.#hub ? hubPort : 0, this.#address), 'listening');
    }
  }

  async close(): Promise<void> {
    for (const server of [this.#hub, ...this.#storages]) {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    }
  }

  #server(at: Asked['at']): Server {
    return createServer((request, response) => {
      this.#answer(at, request, response).catch((error: unknown) => {
        if (!response.headersSent) response.writeHead(500);
        response.end(String(error));
      });
    });
  }

  async #answer(
    at: Asked['at'],
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    const { method = 'GET', url = '/', headers } = request;
    const { host, authorization, range } = headers;
    const asked = { at, host, method, url, authorization, range, status: 0 };
    this.asked.push(asked);
    response.once('close', () => {
      asked.status = response.statusCode;
      if (at === 'storage') this.#connections--;
    });
    if (at === 'storage') {
      this.mostConnections = Math.max(this.mostConnections, ++this.#connections);
      if (refuseExpired(this.habits, new URL(url, this.url), response)) return;
    }
    const trouble = this.#troubleOf(at, url, range);
    if (trouble?.kind === 'status') {
      send(response, trouble.status, trouble.text ?? '', trouble.headers);
    } else if (trouble?.kind === 'text') {
      send(response, 200, trouble.text, {
        'content-type': 'application/json',
        ...trouble.headers,
      });
    } else if (trouble?.kind === 'redirect') {
      send(response, 302, '', { location: trouble.location });
    } else if (url.startsWith('/api/models?')) {
      const isKnown = KNOWN_TOKENS.some((token) => authorization === `Bearer ${token}`);
      listModels([...this.#repositories.values()], isKnown, this.url, response);
    } else if (url === '/xet-token') {
      this.#xetToken(response);
    } else {
      const path = new URL(url, this.url).pathname;
      const mayWrite = authorization === `Bearer ${TOKEN}`;
      if (await answerUpload(this, { at, method, path, mayWrite }, request, response)) return;
      if (at === 'storage') await this.#storageFile(request, response, trouble);
      else await this.#page(path, { authorization, range }, response, trouble);
    }
  }

  /** The library reads it from the body, and huggingface_hub from the headers. */
  #xetToken(response: ServerResponse): void {
    const exp = Math.round(Date.now() / 1000) + this.habits.downloadSeconds;
    const headers = {
      'x-xet-cas-url': this.storageUrl,
      'x-xet-access-token': this.xet.token,
      'x-xet-token-expiration': String(exp),
    };
    sendJson(response, { accessToken: this.xet.token, casUrl: this.storageUrl, exp }, headers);
  }

  #troubleOf(at: Asked['at'], url: string, range: string | undefined): Trouble | undefined {
    const isHeader = Number(/-(\d+)$/.exec(range ?? '')?.[1]) < FRAGMENT_BYTES;
    const rule = this.#rules
      .filter((one) => !(isHeader && one.sparesHeader))
      .find((one) => one.at === at && one.left > 0 && url.includes(one.path));
    if (rule === undefined) return undefined;
    if (rule.pass > 0) rule.pass--;
    else {
      rule.left--;
      if (rule.trouble.kind === 'meanwhile') rule.trouble.act();
      return rule.trouble;
    }
    return undefined;
  }

  async #page(
    pathname: string,
    asked: Pick<Asked, 'authorization' | 'range'>,
    response: ServerResponse,
    trouble: Trouble | undefined,
  ): Promise<void> {
    const path = decodeURIComponent(pathname);
    const [, name = '', what = '', rest = ''] =
      /^\/api\/models\/([^/]+\/[^/]+)\/(revision|tree)\/(.+)$/.exec(path) ??
      /^\/([^/]+\/[^/]+)\/(resolve)\/(.+)$/.exec(path) ??
      [];
    const repository = this.#repositories.get(name);
    const isKnown = KNOWN_TOKENS.some((token) => asked.authorization === `Bearer ${token}`);
    if (asked.authorization !== undefined && !isKnown) {
      return send(response, 401, '', { 'x-error-message': 'Invalid credentials' });
    }
    // Whoever may not see a repository learns no more than who asks for one that is not there.
    if (repository === undefined || !(isKnown || repository.access !== 'private')) {
      return refuse(response, isKnown ? 404 : 401, 'RepoNotFound');
    }
    const { commit, revisions } = repository;
    const revision = [commit, ...revisions].find(
      (one) => rest === one || rest.startsWith(`${one}/`),
    );
    if (revision === undefined) return refuse(response, 404, 'RevisionNotFound');
    if (what === 'revision') return sendJson(response, modelOf(repository));
    const isIn = repository.access !== 'gated' || asked.authorization === `Bearer ${TOKEN}`;
    if (what === 'tree') return this.#tree(repository, pathname, isIn, response);
    if (!isIn) return refuse(response, isKnown ? 403 : 401, 'GatedRepo');
    await this.#resolve(repository, rest.slice(revision.length + 1), asked, response, trouble);
  }

  /** As the hub does, in pages: of two entries, so that there are some. It hides the digests of gated files. */
  #tree({ files }: Repository, pathname: string, isIn: boolean, response: ServerResponse): void {
    const shown = (sha256: string): string => (isIn ? sha256 : '*'.repeat(64));
    const from = Number(new URL(response.req.url ?? '/', this.url).searchParams.get('cursor') ?? 0);
    const next = `<${this.url}${pathname}?recursive=true&expand=false&cursor=${from + 2}>; rel="next"`;
    const entries = files.slice(from, from + 2).map(({ path, bytes, oid, sha256, xetHash }) => ({
      type: 'file',
      oid,
      size: bytes,
      path,
      xetHash: xetHash && shown(xetHash),
      ...(sha256 === undefined
        ? {}
        : { lfs: { oid: shown(sha256), size: bytes, pointerSize: 134 } }),
    }));
    sendJson(response, entries, from + 2 < files.length ? { link: next } : {});
  }

  async #resolve(
    repository: Repository,
    path: string,
    { range, authorization = '' }: Pick<Asked, 'authorization' | 'range'>,
    response: ServerResponse,
    trouble: Trouble | undefined,
  ): Promise<void> {
    const file = repository.files.find((one) => one.path === path);
    if (file === undefined) return refuse(response, 404, 'EntryNotFound');
    const commit = trouble?.kind === 'commit' ? trouble.commit : repository.commit;
    const etag =
      trouble?.kind === 'etag' ? trouble.etag : (file.sha256 ?? file.xetHash ?? file.oid);
    if (commit !== undefined) response.setHeader('x-repo-commit', commit);
    if (file.sha256 === undefined && file.xetHash === undefined) {
      response.setHeader('etag', `"${etag}"`);
      return this.#content(file, range, response, trouble);
    }
    response.setHeader('x-linked-size', file.bytes);
    response.setHeader('x-linked-etag', `"${etag}"`);
    if (file.xetHash !== undefined) response.setHeader('x-xet-hash', file.xetHash);
    if (this.habits.offersXet && this.xet.describe(file.sha256 ?? '', this.url, response)) return;
    const place = `${repository.name}/${repository.commit}/${file.path}`;
    const signed = sign(this.habits, this.habits.downloadSeconds);
    signed.set('who', nameOf(authorization));
    if (range !== undefined) signed.set('range', range);
    const storage = this.#storages[this.#led++ % 2] ?? this.#storages[0];
    send(response, 302, '', {
      location: `http://${this.#address}:${portOf(storage)}/${place}?${signed}`,
    });
  }

  async #storageFile(
    request: IncomingMessage,
    response: ServerResponse,
    trouble: Trouble | undefined,
  ): Promise<void> {
    if (await this.xet.answer(request, response)) return;
    const { url = '/', socket } = request;
    const { range } = request.headers;
    const { pathname, searchParams } = new URL(url, this.url);
    const signedFor = searchParams.get('range');
    if (signedFor !== null && signedFor !== range) return send(response, 403, '');
    const path = decodeURIComponent(pathname);
    for (const { name, commit, files } of this.#repositories.values()) {
      const file = files.find((one) => path === `/${name}/${commit}/${one.path}`);
      if (file === undefined) continue;
      response.setHeader('etag', `"${socket.localPort}-${file.oid}"`);
      const { latencyMs, ignoresRanges, bytesPerSecond } = this.habits;
      if (latencyMs > 0) await delay(latencyMs);
      const served = ignoresRanges ? undefined : range;
      return this.#content(file, served, response, trouble ?? { kind: 'slow', bytesPerSecond });
    }
    send(response, 403, '');
  }

  #content(
    file: RepositoryFile,
    range: string | undefined,
    response: ServerResponse,
    trouble: Trouble | undefined,
  ): Promise<void> {
    return sendContent(file, range, response, trouble, (bytes) => {
      this.served.set(file.path, (this.served.get(file.path) ?? 0) + bytes);
    });
  }
}

/** What stands in the addresses that are given out, so that it can be told who uses them. */
function nameOf(authorization: string): string {
  return createHash('sha256').update(authorization).digest('hex').slice(0, 8);
}

/** Bytes that the storage was asked for, by the machine with each of these tokens and by file. */
export function askedBy(hub: LoopbackHub, token: string): Map<string, number> {
  const bytes = new Map<string, number>();
  for (const { at, url, range } of hub.asked) {
    const { pathname, searchParams } = new URL(url, hub.url);
    if (at !== 'storage' || searchParams.get('who') !== nameOf(`Bearer ${token}`)) continue;
    const file = pathname.split('/').slice(4).join('/');
    const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(range ?? '') ?? [];
    bytes.set(file, (bytes.get(file) ?? 0) + Number(last) - Number(first) + 1);
  }
  return bytes;
}

function modelOf({ name, commit, access }: Repository): object {
  return {
    _id: '000000000000000000000000',
    id: name,
    sha: commit,
    private: access === 'private',
    gated: access === 'gated' ? 'manual' : false,
    lastModified: '2026-01-01T00:00:00.000Z',
    downloads: 0,
    likes: 0,
  };
}

function portOf(server: Server): number {
  return (server.address() as AddressInfo).port;
}
