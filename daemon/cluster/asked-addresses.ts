/**
 * Turns the coordinator's address, as the user typed it, into addresses to dial.
 *
 *   nas.local, 192.168.1.10:7421 ──▶ this machine's resolver ──▶ multiaddrs
 *
 * Only the user may give names: in a token, they would let others choose whom this machine dials.
 */

import { lookup } from 'node:dns/promises';
import { FaultError, reasonOf } from '../../proto/fault.ts';
import { plainAddress } from '../core/membership/address.ts';
import { listenFaults } from './listen-faults.ts';
import { DEFAULT_PORT } from './reachability.ts';

// A name in a home network has one address for each network.
const HOSTS_MAX = 4;

/** @throws FaultError `badAsked`, `unknownName` */
export async function askedAddresses(texts: readonly string[]): Promise<string[]> {
  const found = await Promise.all(texts.map(addressesOf));
  return found.flat();
}

async function addressesOf(text: string): Promise<string[]> {
  const parts =
    /^\[([0-9a-f:.]+)\](?::(\d{1,5}))?$/i.exec(text) ??
    /^([a-z0-9._-]{1,253})(?::(\d{1,5}))?$/i.exec(text);
  const [, host = '', port = String(DEFAULT_PORT)] = parts ?? [];
  if (host === '') throw new FaultError(listenFaults.badAsked, { why: text.slice(0, 100) });
  const hosts = await lookup(host, { all: true }).catch((error: unknown) => {
    const why = reasonOf(error);
    throw new FaultError(listenFaults.unknownName, { key: host, why });
  });
  const addresses = hosts
    .map(({ address, family }) => plainAddress(`/ip${family}/${address}/tcp/${port}`))
    .filter((address) => address !== undefined);
  if (addresses.length === 0) throw new FaultError(listenFaults.badAsked, { why: text });
  return addresses.slice(0, HOSTS_MAX);
}
