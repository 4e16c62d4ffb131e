/**
 * Serves the dashboard to a local browser, once `quantd dashboard` has asked for it.
 *
 *   http://127.0.0.1:PORT/TOKEN/ ──▶ Host, Origin and token are checked ──▶ the page's files,
 *                                    the overview each second, the actions of page-routes.ts
 *
 * Every user of the machine can reach the port, and every site can make a browser call it. The token is in the
 * path, not in a cookie, which a browser would send to all ports.
 */

import { randomBytes, timingSafeEqual } from 'node:crypto';
import { readFile, stat, writeFile } from 'node:fs/promises';
import type { Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createAdaptorServer } from '@hono/node-server';
import { type Context, Hono } from 'hono';
import { streamSSE } from 'hono/streaming';
import * as z from 'zod';
import { FaultError } from '../../../proto/fault.ts';
import { HANDED_PAGE_FILE } from '../../../proto/page/commands.ts';
import type { PageEnvironment } from '../../../proto/page/requests.ts';
import type { PageAddress } from '../../../proto/reports/overview.ts';
import { systemMessage } from '../../../proto/system-faults.ts';
import { openDurableFiles } from '../disk/durable-files.ts';
import { rm } from '../system/files.ts';
import { apiFaults } from './api-faults.ts';
import { PageCommands } from './page-commands.ts';
import { PageImports } from './page-imports.ts';
import { type Ask, findIntactResult, pageRoutes } from './page-routes.ts';

/** By name; scripts/page.mjs makes them. */
export type PageFiles = Readonly<Record<string, { readonly type: string; readonly text: string }>>;

const HOST = '127.0.0.1';
const TOKEN_BYTES = 24;
const STATE_MS = 1000;
const PAGES_MAX = 16;
// A browser has started by then, and so has a daemon that takes over.
const SOON_MS = 60_000;
const handed = z.object({ port: z.number().int().min(1), token: z.string().regex(/^[\w-]{32}$/) });

const HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'referrer-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
  'cross-origin-resource-policy': 'same-origin',
  'cross-origin-opener-policy': 'same-origin',
  'cache-control': 'no-store',
};
const REFUSAL = 'This is not the address of the dashboard. Run quantd dashboard to print it.\n';

const newToken = (): string => randomBytes(TOKEN_BYTES).toString('base64url');

export class PageServer {
  readonly #files: PageFiles;
  readonly #handedPath: string;
  readonly #commands: PageCommands;
  readonly #imports: PageImports;
  readonly #actions: Hono;
  /** By port: a second one only if the user has named it. */
  readonly #servers = new Map<number, Server>();
  #ask: Ask = () => new Response(null, { status: 503 });
  #token = newToken();
  /** The single-use tokens that are still valid. A menu entry may be started twice before a browser opens. */
  readonly #onceTokens = new Set<string>();
  /** The port of each open page. */
  readonly #pages = new Set<{ readonly port: number }>();
  /** A page that the previous daemon has handed over, and that may not have reconnected yet. */
  #inherited: { readonly port: number } | undefined;

  /** @param cliScript the bundle of the command line, which does what the page asks for */
  constructor(dataDirectory: string, files: PageFiles, cliScript: string) {
    this.#files = files;
    this.#handedPath = join(dataDirectory, HANDED_PAGE_FILE);
    this.#commands = new PageCommands(cliScript, dataDirectory);
    const stored = openDurableFiles(dataDirectory);
    this.#imports = new PageImports(this.#commands, stored);
    this.#actions = pageRoutes({
      ask: (...asked) => this.#ask(...asked),
      commands: this.#commands,
      imports: this.#imports,
      files: stored,
    });
  }

  /** Whether an import is running, which keeps the daemon from exiting. */
  get hasWork(): boolean {
    return this.#imports.hasWork;
  }

  resumeImports(): void {
    this.#imports.resume((name, signal) => findIntactResult(this.#ask, name, signal));
  }

  /** Leaves the running imports to the next daemon. They need the local API in order to stop. */
  pauseImports(): Promise<void> {
    return this.#imports.close();
  }

  /** From now on, the page's commands run as they would in the user's terminal. */
  useEnvironment(environment: PageEnvironment): void {
    this.#commands.environment = environment;
  }

  /** Resumes serving a page that was open a moment ago. @param ask the local API */
  async begin(ask: Ask): Promise<void> {
    this.#ask = ask;
    await this.#imports.load();
    try {
      const { mtimeMs } = await stat(this.#handedPath);
      const text = await readFile(this.#handedPath, 'utf8');
      const { port, token } = handed.parse(JSON.parse(text));
      await rm(this.#handedPath);
      if (Date.now() - mtimeMs > SOON_MS) return;
      await this.#listen(port);
      this.#token = token;
      this.#inherited = { port };
      setTimeout(() => {
        this.#inherited = undefined;
      }, SOON_MS).unref();
    } catch {
      // Usually there is none. Otherwise the page says how to get a new address.
    }
  }

  /** @throws FaultError if the port is taken */
  async open(wanted: number | undefined): Promise<PageAddress> {
    this.resumeImports();
    const known = [...this.#servers.keys()].find((port) => port === (wanted ?? port));
    const port = known ?? (await this.#listen(wanted ?? 0));
    const once = newToken();
    this.#onceTokens.add(once);
    setTimeout(() => this.#onceTokens.delete(once), SOON_MS).unref();
    const at = (token: string): string => `http://${HOST}:${port}/${token}/`;
    return { url: at(this.#token), once: at(once) };
  }

  async close(): Promise<void> {
    const [page = this.#inherited] = this.#pages;
    this.#commands.close();
    for (const server of this.#servers.values()) server.close().closeAllConnections();
    if (page === undefined) return;
    const text = JSON.stringify({ port: page.port, token: this.#token });
    await writeFile(this.#handedPath, text, { mode: 0o600, flag: 'wx' }).catch(() => undefined);
  }

  #listen(wanted: number): Promise<number> {
    const portOf = (): number => (server.address() as AddressInfo | null)?.port ?? 0;
    const server = createAdaptorServer({ fetch: this.#routes(portOf).fetch }) as Server;
    return new Promise((resolve, reject) => {
      server.once('error', (cause) => {
        const why = `${HOST}:${wanted}: ${systemMessage(cause)}`;
        reject(new FaultError(apiFaults.noPagePort, { why }, { cause }));
      });
      server.listen(wanted, HOST, () => {
        this.#servers.set(portOf(), server);
        resolve(portOf());
      });
    });
  }

  #routes(portOf: () => number): Hono {
    const app = new Hono();
    app.use(async (context, next) => {
      for (const [name, value] of Object.entries(HEADERS)) context.header(name, value);
      const [, token = '', rest] = context.req.path.split('/');
      if (!isOwn(context, portOf())) return context.text(REFUSAL, 403);
      const isKnown = isSame(token, this.#token);
      if (isKnown && rest !== undefined) return await next();
      if (isKnown || this.#spendOnce(token)) return context.redirect(`/${this.#token}/`);
      return context.text(REFUSAL, 403);
    });
    app.get('/:token/state', (context) => this.#stream(context, portOf()));
    for (const [name, { type, text }] of Object.entries(this.#files)) {
      const path = `/:token/${name === 'index.html' ? '' : name}`;
      app.get(path, (context) => context.body(text, 200, { 'content-type': type }));
    }
    app.route('/:token', this.#actions);
    return app;
  }

  #spendOnce(token: string): boolean {
    const once = [...this.#onceTokens].find((valid) => isSame(token, valid));
    return once !== undefined && this.#onceTokens.delete(once);
  }

  /** Its requests to the local API also keep the daemon from exiting. */
  #stream(context: Context, port: number): Response {
    if (this.#pages.size >= PAGES_MAX) return context.text(`${PAGES_MAX} pages are open\n`, 429);
    // A response without a body would never close its stream.
    if (context.req.method === 'HEAD') return context.body(null);
    const page = { port };
    this.#pages.add(page);
    this.#inherited = undefined;
    return streamSSE(context, async (events) => {
      try {
        while (!events.aborted) {
          const answer = await this.#ask('/v1/overview');
          if (answer.ok) await events.writeSSE({ data: await answer.text(), retry: STATE_MS });
          await events.sleep(STATE_MS);
        }
      } finally {
        this.#pages.delete(page);
      }
    });
  }
}

/** Whether the request names this server, and comes from its page or from no page at all. */
function isOwn({ req }: Context, port: number): boolean {
  const [host, origin] = [req.header('host'), req.header('origin')];
  const ending = port === 80 ? '' : `:${port}`;
  if (host !== `${HOST}${ending}` && host !== `localhost${ending}`) return false;
  return origin === undefined ? req.method !== 'POST' : origin === `http://${host}`;
}

function isSame(given: string, token: string): boolean {
  const [one, other] = [Buffer.from(given), Buffer.from(token)];
  return one.length === other.length && timingSafeEqual(one, other);
}
