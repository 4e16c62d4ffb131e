/**
 * Serves the package and its install scripts over HTTP, at the addresses of this machine.
 *
 *   OwnPackage, hosts ──▶ PackageServer ──▶ http://HOST:PORT/quantd-VERSION.tgz, /install.sh, /install.ps1
 *
 * Nobody who downloads it is a member yet, and nobody needs a token: the SHA-256 in the command that people
 * copy proves that they got this machine's script, and the script has the SHA-256 of the package.
 */

import { createHash } from 'node:crypto';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { type AddressInfo, isIPv6 } from 'node:net';
import type { Download, PackageView } from '../../../proto/reports/cluster.ts';
import {
  fillInstallScript,
  INSTALL_SCRIPTS,
  type InstallScript,
} from '../../../proto/system/install-scripts.ts';
import type { Log } from '../../ports/index.ts';
import type { OwnPackage } from './own-package.ts';

// A home has fewer machines, and each downloads the package once.
const CONNECTIONS_MAX = 16;
// A download that has stalled would otherwise keep its connection for good.
const IDLE_MS_MAX = 30_000;
const TEXT = 'text/plain; charset=utf-8';

export class PackageServer {
  readonly #package: OwnPackage;
  readonly #log: Log;
  readonly #idleMs: number;
  readonly #servers = new Map<string, Server>();

  constructor(served: OwnPackage, log: Log, idleMs: number = IDLE_MS_MAX) {
    this.#idleMs = idleMs;
    this.#package = served;
    this.#log = log;
  }

  /**
   * Listens only at these hosts. If one cannot be opened, the next call tries again.
   * @param port used if it is free, so that one firewall rule is enough
   */
  async follow(hosts: readonly string[], port: number): Promise<void> {
    for (const host of this.#servers.keys()) if (!hosts.includes(host)) this.#close(host);
    for (const host of hosts) {
      if (this.#servers.has(host)) continue;
      const server = (await this.#listen(host, port)) ?? (await this.#listen(host, 0));
      if (server !== undefined) this.#servers.set(host, server);
    }
  }

  /** The addresses and checksums at `host`; undefined if nothing is served there. */
  view(host: string): PackageView | undefined {
    const origin = this.#origin(host);
    if (origin === undefined) return undefined;
    const describe = (script: InstallScript): Download => ({
      url: `${origin}/${script}`,
      sha256: createHash('sha256').update(this.#script(script, origin)).digest('hex'),
    });
    const { name, sha256 } = this.#package;
    const scripts = { sh: describe('install.sh'), powerShell: describe('install.ps1') };
    return { url: `${origin}/${name}`, sha256, scripts };
  }

  #script(script: InstallScript, origin: string): Uint8Array {
    const { name, sha256, templates } = this.#package;
    const source = { name, sha256, url: `${origin}/${name}` };
    return Buffer.from(fillInstallScript(script, templates[script], source));
  }

  #origin(host: string): string | undefined {
    const address = this.#servers.get(host)?.address() as AddressInfo | null | undefined;
    if (!address) return undefined;
    return `http://${isIPv6(host) ? `[${host}]` : host}:${address.port}`;
  }

  #close(host: string): void {
    // A running download can finish.
    this.#servers.get(host)?.close();
    this.#servers.delete(host);
  }

  #listen(host: string, port: number): Promise<Server | undefined> {
    const server = createServer((request, response) => this.#answer(host, request, response));
    server.maxConnections = CONNECTIONS_MAX;
    server.timeout = this.#idleMs;
    return new Promise((resolve) => {
      server.once('error', () => resolve(undefined));
      server.listen(port, host, () => resolve(server));
    });
  }

  #answer(host: string, { method, url, socket }: IncomingMessage, response: ServerResponse): void {
    const name = url?.slice(1);
    const file = method === 'GET' || method === 'HEAD' ? this.#find(host, name) : undefined;
    if (file === undefined) {
      const names = [this.#package.name, ...INSTALL_SCRIPTS].join(', ');
      response
        .writeHead(404, { 'content-type': TEXT })
        .end(`Only these are served here: ${names}\n`);
      return;
    }
    this.#log.write('info', `${socket.remoteAddress} is downloading ${name}`);
    const headers = { 'content-type': file.type, 'content-length': file.bytes.length };
    response.writeHead(200, headers).end(method === 'GET' ? file.bytes : undefined);
  }

  #find(host: string, name: string | undefined): { type: string; bytes: Uint8Array } | undefined {
    if (name === this.#package.name)
      return { type: 'application/gzip', bytes: this.#package.bytes };
    const script = INSTALL_SCRIPTS.find((each) => each === name);
    const origin = this.#origin(host);
    if (script === undefined || origin === undefined) return undefined;
    return { type: TEXT, bytes: this.#script(script, origin) };
  }
}
