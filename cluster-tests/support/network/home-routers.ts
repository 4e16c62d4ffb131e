/**
 * Home routers: two homes behind routers of their own, and a small internet between them.
 *
 *   makeNetwork ──▶ makeHomes ──▶ a machine in each home, and a DHT that both reach
 *
 * Routers translate addresses as those of homes do, and let nothing in that nobody inside has called.
 * *Even* ones keep a machine's port for all it calls, *uneven* ones take another for each.
 */

import { once } from 'node:events';
import process from 'node:process';
import { root } from '../built.ts';
import { type Host, makeNetwork } from './namespaces.ts';

export type Router = 'even' | 'uneven';

export interface Homes {
  /** HOST:PORT for --dht. */
  readonly directory: string;
  readonly machines: readonly [Host, Host];
  /** A provider gives the first home another public address, as some do each night. */
  renumber(): void;
  remove(): Promise<void>;
}

// Addresses for documentation: hyperdht takes private ones for machines behind one router.
const INTERNET = '203.0.113';
const PORT = 49_737;
// How a router behaves is judged by the answers of four nodes.
const NODES = 7;

const dhtProgram = `
  const Hyperdht = require('hyperdht');
  const bootstrap = [{ host: '${INTERNET}.1', port: ${PORT} }];
  const make = async (number) => {
    const node = new Hyperdht({
      ephemeral: false,
      firewalled: false,
      bootstrap: number === 1 ? [] : bootstrap,
      host: '${INTERNET}.' + number,
      port: ${PORT},
    });
    await node.fullyBootstrapped();
  };
  (async () => {
    for (let number = 1; number <= ${NODES}; number++) await make(number);
    process.stdout.write('ready');
  })();
`;

const rulesOf = (lan: string, router: Router): string => `
table ip home {
  chain translate {
    type nat hook postrouting priority 100;
    ip saddr ${lan} ip daddr != ${lan} masquerade${router === 'uneven' ? ' fully-random' : ''}
  }
  chain inward {
    type filter hook input priority 0;
    ip saddr != ${lan} drop
  }
  chain through {
    type filter hook forward priority 0; policy drop;
    ip saddr ${lan} accept
    ct state established,related accept
  }
}
`;

export async function makeHomes(kinds: readonly [Router, Router]): Promise<Homes> {
  const network = await makeNetwork(5);
  try {
    const [internet, ...rest] = network.hosts as [Host, Host, Host, Host, Host];
    for (let number = 1; number <= NODES; number++) {
      internet.run(`ip addr add ${INTERNET}.${number}/24 dev e0`);
    }
    const directory = internet.spawn(process.execPath, ['-e', dhtProgram], {
      ...{ cwd: root, stdio: ['ignore', 'pipe', 'inherit'] },
    });
    if (directory.stdout !== null) await once(directory.stdout, 'data');
    const [router, machine, otherRouter, otherMachine] = rest;
    await makeHome(101, router, machine, kinds[0]);
    await makeHome(102, otherRouter, otherMachine, kinds[1]);
    return {
      directory: `${INTERNET}.1:${PORT}`,
      machines: [machine, otherMachine],
      renumber: () => {
        router.run(`ip addr del ${INTERNET}.101/24 dev e0`);
        router.run(`ip addr add ${INTERNET}.103/24 dev e0`);
      },
      remove: network.remove,
    };
  } catch (error) {
    await network.remove();
    throw error;
  }
}

/** Router and machine share a wire with all others, and have a network of their own on it. */
async function makeHome(number: number, router: Host, machine: Host, kind: Router): Promise<void> {
  const lan = `192.168.${number}`;
  for (const host of [router, machine]) host.run('ip addr flush dev e0');
  router.run(`ip addr add ${INTERNET}.${number}/24 dev e0`);
  router.run(`ip addr add ${lan}.1/24 dev e0`);
  router.run('sysctl -qw net.ipv4.ip_forward=1');
  for (const which of ['all', 'e0'])
    router.run(`sysctl -qw net.ipv4.conf.${which}.send_redirects=0`);
  machine.run(`ip addr add ${lan}.10/24 dev e0`);
  machine.run(`ip route add default via ${lan}.1`);
  const nft = router.spawn('nft', ['-f', '-'], { stdio: ['pipe', 'inherit', 'inherit'] });
  nft.stdin?.end(rulesOf(`${lan}.0/24`, kind));
  const [code] = (await once(nft, 'exit')) as [number];
  if (code !== 0) throw new Error(`nft ended with ${code}`);
}
