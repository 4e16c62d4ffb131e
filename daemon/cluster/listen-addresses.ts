/**
 * The addresses at which this machine accepts connections.
 *
 *   --lan, --listen, the last port ──▶ listenAddresses ──▶ multiaddrs
 *
 * Without either option only the loopback address.
 */

import { isIP } from 'node:net';
import type { networkInterfaces } from 'node:os';
import { FaultError } from '../../proto/fault.ts';
import { LAN_RANGES, listLanAddresses } from '../adapters/system/lan-interfaces.ts';
import { plainAddress } from '../core/membership/address.ts';
import { listenFaults } from './listen-faults.ts';

const PORT_MAX = 65_535;
// More addresses than a machine has interfaces.
export const LISTEN_MAX = 8;

interface ListenOptions {
  readonly lan: boolean;
  /** As the user wrote them. */
  readonly listen: readonly string[];
}

/** @param port the last one, for addresses without a port; 0 for any. @throws FaultError of listenFaults */
export function listenAddresses(
  { lan, listen }: ListenOptions,
  port: number,
  interfaces: ReturnType<typeof networkInterfaces>,
): string[] {
  const chosen = listen.map((text) => parseListen(text).replace(/\/tcp\/0$/, `/tcp/${port}`));
  const lanAddresses = lan ? listLanAddresses(interfaces).filter(isPrivate) : [];
  if (lan && lanAddresses.length === 0 && chosen.length === 0) {
    throw new FaultError(listenFaults.noLan);
  }
  const all = [...chosen, ...likeliestFirst(lanAddresses.map((host) => multiaddrText(host, port)))];
  return all.length > 0 ? all.slice(0, LISTEN_MAX) : [multiaddrText('127.0.0.1', port)];
}

/** The address that others should dial, in the same form. @throws FaultError `badListen` */
export function parseAnnounced(text: string): string {
  const address = plainAddress(parseListen(text));
  if (address === undefined) throw new FaultError(listenFaults.badListen, { why: text });
  return address;
}

export function hostOf(address: string): string {
  return address.split('/')[2] ?? '';
}

/** Homes use 192.168, offices 10; the others mostly belong to overlays and virtual machines. */
export function likeliestFirst(addresses: readonly string[]): string[] {
  const ranks = [...LAN_RANGES, /^100\./, /^f[cd]/, /^169\.254\./];
  const rank = (address: string): number => {
    const found = ranks.findIndex((range) => range.test(hostOf(address)));
    return found < 0 ? ranks.length : found;
  };
  return [...addresses].sort((a, b) => rank(a) - rank(b));
}

/** Whether only this machine can reach it. */
export function isLoopback(address: string): boolean {
  return /^\/ip4\/127\.|^\/ip6\/::1\//.test(address);
}

/** `HOST:PORT` or a multiaddr, as a multiaddr. @throws FaultError `badListen` */
export function parseListen(text: string): string {
  const [, family, host = '', port = ''] =
    /^\/ip([46])\/([^/]+)\/tcp\/(\d{1,5})$/.exec(text) ??
    /^()\[?([0-9a-fA-F:.]+?)\]?:(\d{1,5})$/.exec(text) ??
    [];
  const version = isIP(host);
  const isFamily = family === undefined || family === '' || Number(family) === version;
  if (version === 0 || !isFamily || Number(port) > PORT_MAX) {
    throw new FaultError(listenFaults.badListen, { why: text.slice(0, 100) });
  }
  return multiaddrText(host.toLowerCase(), Number(port));
}

function multiaddrText(host: string, port: number): string {
  return `/ip${isIP(host)}/${host}/tcp/${port}`;
}

// RFC 1918, link-local and shared addresses (carriers, overlays) of IPv4; unique local ones of IPv6. An
// IPv6 link-local address needs the name of an interface, which means nothing on other machines.
export function isPrivate(address: string): boolean {
  return (
    /^(10\.|192\.168\.|169\.254\.|172\.(1[6-9]|2\d|3[01])\.)/.test(address) ||
    /^100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7])\./.test(address) ||
    /^f[cd][0-9a-f]{2}:/i.test(address)
  );
}
