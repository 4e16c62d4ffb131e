/**
 * Serves one file over HTTP, at the addresses of this machine.
 *
 *   OwnPackage, hosts ──▶ PackageServer ──▶ http://HOST:PORT/quantd-VERSION.tgz
 *
 * Nobody who downloads it is a member yet, and nobody needs a token: the SHA-256 in the command that people
 * copy proves that they got what this machine has sent.
 */

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { type AddressInfo, isIPv6 } from 'node:net';
import type { Log } from '../../ports/index.ts';
import type { OwnPackage } from './own-package.ts';

// A home has fewer machines, and each downloads the package once.
const CONNECTIONS_MAX = 16;

export class PackageServer {
  readonly #package: OwnPackage;
  readonly #log: Log;
  readonly #servers = new Map<string, Server>();

  constructor(served: OwnPackage, log: Log) {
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

  /** The address of the package at `host`; undefined if it is not served there. */
  url(host: string): string | undefined {
    const address = this.#servers.get(host)?.address() as AddressInfo | null | undefined;
    if (!address) return undefined;
    return `http://${isIPv6(host) ? `[${host}]` : host}:${address.port}/${this.#package.name}`;
  }

  #close(host: string): void {
    // A running download can finish.
    this.#servers.get(host)?.close();
    this.#servers.delete(host);
  }

  #listen(host: string, port: number): Promise<Server | undefined> {
    const server = createServer((request, response) => this.#answer(request, response));
    server.maxConnections = CONNECTIONS_MAX;
    return new Promise((resolve) => {
      server.once('error', () => resolve(undefined));
      server.listen(port, host, () => resolve(server));
    });
  }

  #answer({ method, url, socket }: IncomingMessage, response: ServerResponse): void {
    const { name, bytes } = this.#package;
    if (!(method === 'GET' || method === 'HEAD') || url !== `/${name}`) {
      response
        .writeHead(404, { 'content-type': 'text/plain' })
        .end(`Only /${name} is served here.\n`);
      return;
    }
    this.#log.write('info', `${socket.remoteAddress} is downloading ${name}`);
    const headers = { 'content-type': 'application/gzip', 'content-length': bytes.length };
    response.writeHead(200, headers).end(method === 'GET' ? bytes : undefined);
  }
}
