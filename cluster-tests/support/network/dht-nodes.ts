/**
 * DHT nodes: two machines that know of each other by a DHT alone, one of which pulls from the other.
 *
 *   PlacedPull ──▶ pullFromPlaced ──▶ what it was like, once both processes have ended by themselves
 */

import { type ChildProcess, type SpawnOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, symlink } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import type { PlacedReport, PlacedTask } from './dht-node.ts';
import { madeIdentities } from './loopback-nodes.ts';

type Spawn = (command: string, args: readonly string[], options: SpawnOptions) => ChildProcess;

interface PlacedPull extends Pick<PlacedTask, 'directory' | 'blobBytes' | 'pulls'> {
  /** How each of the two is started: here, or on a host of its own. */
  readonly spawns?: readonly [Spawn, Spawn];
}

const root = fileURLToPath(new URL('../../..', import.meta.url));

export async function pullFromPlaced(pull: PlacedPull): Promise<PlacedReport> {
  const scratch = await mkdtemp(join(tmpdir(), 'quantd-placed-'));
  const children: ChildProcess[] = [];
  try {
    return await pullWith(await bundleNode(scratch), pull, children);
  } finally {
    for (const child of children) child.kill('SIGKILL');
    await rm(scratch, { recursive: true });
  }
}

async function bundleNode(scratch: string): Promise<string> {
  const program = join(scratch, 'placed-node.mjs');
  await build({
    entryPoints: [join(root, 'cluster-tests/support/network/dht-node.ts')],
    outfile: program,
    ...{ bundle: true, platform: 'node', target: 'node26', format: 'esm', logLevel: 'warning' },
    external: ['hyperdht', 'hyperswarm'],
    banner: {
      js: "import { createRequire as quantdRequire } from 'node:module'; const require = quantdRequire(import.meta.url);",
    },
  });
  // They are found beside the program.
  await symlink(join(root, 'node_modules'), join(scratch, 'node_modules'));
  return program;
}

async function pullWith(
  program: string,
  { spawns: [one, other] = [spawn, spawn], ...requested }: PlacedPull,
  children: ChildProcess[],
): Promise<PlacedReport> {
  const members = (await madeIdentities(2)).map(({ peer, identity }) => {
    return { peer, identity: Buffer.from(identity).toString('hex') };
  });
  const start = (how: Spawn, task: PlacedTask): ChildProcess => {
    const argv = [program, JSON.stringify(task)];
    const child = how(process.execPath, argv, { stdio: ['pipe', 'pipe', 'inherit'] });
    children.push(child);
    return child;
  };
  const serving = start(one, { ...requested, members: members.toReversed() });
  const addresses = await output<string[]>(serving);
  const pulling = start(other, { ...requested, members, addresses });
  const report = await output<PlacedReport>(pulling);
  await ended(pulling);
  serving.stdin?.end();
  await ended(serving);
  return report;
}

async function output<Line>({ stdout }: ChildProcess): Promise<Line> {
  if (stdout === null) throw new Error('it has an output');
  for await (const line of createInterface({ input: stdout })) return JSON.parse(line) as Line;
  throw new Error('it ended without a word');
}

async function ended(child: ChildProcess): Promise<void> {
  if (child.exitCode === null) await once(child, 'exit', { signal: AbortSignal.timeout(20_000) });
  if (child.exitCode !== 0) throw new Error(`it ended with ${child.exitCode}`);
}
