/**
 * DHT node: a machine that is found through a DHT alone, as a process of its own.
 *
 *   PlacedTask as its argument ──▶ connected ──▶ blobs pulled, and messages there and back meanwhile ──▶ JSON
 *
 * It stops what it has opened and never calls exit: a process that does not end has left something open.
 */

import process from 'node:process';
import { Internet } from '../../../daemon/adapters/wan/internet.ts';
import {
  connected,
  type Identity,
  loopbackNode,
  madeKey,
  serving,
  until,
} from './loopback-nodes.ts';

export interface PlacedTask {
  /** HOST:PORT for --dht. */
  readonly directory: string;
  /** Its own identity first, in hex. */
  readonly members: readonly { readonly peer: string; readonly identity: string }[];
  /** Of the other, which serves then; without them this one serves until its input ends. */
  readonly addresses?: readonly string[];
  readonly blobBytes: number;
  /** At once. */
  readonly pulls: number;
}

export interface PlacedReport {
  readonly isRight: boolean;
  /** How often the link was lost. */
  readonly losses: number;
  /** From the other's key to the first word of it. */
  readonly helloMs: number;
  /** The longest that a message took there and back while blobs were pulled. */
  readonly echoMs: number;
}

const ECHO_MS = 200;
const run = '0'.repeat(32);

const task = JSON.parse(process.argv[2] ?? '') as PlacedTask;
const members = task.members.map(({ peer, identity }): Identity => {
  return { peer, identity: new Uint8Array(Buffer.from(identity, 'hex')) };
});
const [own, other] = members as [Identity, Identity];
const blob = new Uint8Array(task.blobBytes).map((_, index) => (index * 31) >> 7);

const internet = new Internet({
  ...{ isWanted: true, nodes: [task.directory], isPublicForbidden: true, say: () => undefined },
});
await internet.openFor([]);
const { listen, transports = [] } = internet.through({
  identity: own.identity,
  networkKeys: [{ epoch: 1, key: madeKey(1) }],
  listen: ['/ip4/127.0.0.1/tcp/0'],
});
const node = await loopbackNode(own, members, { listen: listen.slice(1), transports });
const { network } = node;
if (task.addresses === undefined) {
  network.serve(serving(blob));
  network.listen({ message: ({ peer }, message) => network.send(peer, message) });
  process.stdout.write(`${JSON.stringify(node.addresses())}\n`);
  await new Promise((resolve) => process.stdin.on('end', resolve).resume());
} else {
  const startMs = performance.now();
  node.keep(other.peer, [...task.addresses]);
  await connected(node, other.peer, 60_000);
  const helloMs = performance.now() - startMs;
  process.stdout.write(`${JSON.stringify({ ...(await pullAll()), helloMs })}\n`);
}
await node.stop();
await internet.close();

async function pullAll(): Promise<Omit<PlacedReport, 'helloMs'>> {
  const report = { isRight: true, losses: 0, echoMs: 0 };
  let isOver = false;
  let isBack = false;
  network.listen({
    disconnected: () => report.losses++,
    message: () => {
      isBack = true;
    },
  });
  const echoes = async (): Promise<void> => {
    while (!isOver) {
      isBack = false;
      const startMs = performance.now();
      network.send(other.peer, { kind: 'release', id: 0 });
      await until(() => isBack, 60_000);
      report.echoMs = Math.max(report.echoMs, performance.now() - startMs);
      await new Promise((resolve) => setTimeout(resolve, ECHO_MS));
    }
  };
  const pull = async (): Promise<void> => {
    const name = { kind: 'source', run, fileDigest: '1'.repeat(64) } as const;
    const into = new Uint8Array(blob.length);
    const signal = AbortSignal.timeout(300_000);
    await network.pull([other.peer], { ...name, offset: 0, bytes: blob.length }, into, { signal });
    report.isRight &&= Buffer.compare(into, blob) === 0;
  };
  const echoing = echoes();
  await Promise.all(Array.from({ length: task.pulls }, pull));
  isOver = true;
  await echoing;
  return report;
}
