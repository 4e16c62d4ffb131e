/**
 * Local DHT: a hash table of the tests' own on 127.0.0.1, by which nodes find each other.
 *
 * The public one is never asked: QUANTD_DHT=none, which vitest.config.ts sets, forbids it to the program.
 */

import { createRequire } from 'node:module';

interface Testnet {
  readonly bootstrap: readonly { readonly host: string; readonly port: number }[];
  destroy(): Promise<void>;
}

// As few as make a network in which a machine is told at several places.
const NODES = 4;

export interface LocalDht {
  /** HOST:PORT for --dht. */
  readonly node: string;
  remove(): Promise<void>;
}

/** @param port of its first node; any where it does not matter */
export async function makeDirectory(port = 0): Promise<LocalDht> {
  const make = createRequire(import.meta.url)('hyperdht/testnet') as (
    nodes: number,
    options: { host: string; port: number },
  ) => Promise<Testnet>;
  const testnet = await make(NODES, { host: '127.0.0.1', port });
  const [first] = testnet.bootstrap;
  if (first === undefined) throw new Error('a directory has a first node');
  return { node: `${first.host}:${first.port}`, remove: () => testnet.destroy() };
}
