/**
 * Loopback proxy: what a company's network has between its people and a hub.
 *
 *   names of hosts ──▶ startProxy ──▶ LoopbackProxy: url, what it was asked for
 *
 * It knows the addresses behind names that nobody else can resolve, and lets nobody through to a port.
 */

import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';

/** For this host, the proxy accepts no login. */
const WANTS_LOGIN = 'login.example';

interface LoopbackProxy {
  readonly url: string;
  /** `GET http://host/path` or `CONNECT host:port`, with the credentials that came along. */
  readonly asked: readonly string[];
  close(): Promise<void>;
}

/** @param hosts where the hosts of these names are on this machine: `http://127.0.0.1:PORT` */
export async function startProxy(hosts: Readonly<Record<string, string>>): Promise<LoopbackProxy> {
  const asked: string[] = [];
  const server = createServer((incoming, response) => {
    const { method = 'GET', url = '', headers } = incoming;
    asked.push(`${method} ${url} ${headers['proxy-authorization'] ?? ''}`.trim());
    const { host, pathname, search } = new URL(url);
    const place = hosts[host];
    if (place === undefined) {
      response.writeHead(host === WANTS_LOGIN ? 407 : 502).end();
      return;
    }
    const passed = request(`${place}${pathname}${search}`, { method, headers }, (answer) => {
      response.writeHead(answer.statusCode ?? 500, answer.headers);
      answer.pipe(response);
    });
    incoming.pipe(passed);
  });
  server.on('connect', ({ url = '' }, socket) => {
    asked.push(`CONNECT ${url}`);
    socket.end(`HTTP/1.1 ${url.startsWith(WANTS_LOGIN) ? 407 : 403} No\r\n\r\n`);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${port}`,
    asked,
    close: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
}
