/**
 * Goal: two homes are one cluster by one line, and nobody asks a DHT who has not been told to.
 *
 * Method: real daemons, and a DHT of the test's own on 127.0.0.1. The routers between homes are in
 * nat-traversal.test.ts.
 *
 * @module-tag long
 */

import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import process from 'node:process';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { cryptography } from '../../daemon/adapters/disk/cryptography.ts';
import { decodeToken } from '../../daemon/core/membership/token.ts';
import { root } from '../support/built.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  openPorts,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { copyProgram } from '../support/copy-program.ts';
import { type LocalDht, makeDirectory } from '../support/network/local-dht.ts';
import { makeScratch, mustRunQuantd, parseEvents, runQuantd } from '../support/quantd.ts';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let directory: LocalDht;

beforeAll(async () => {
  scratch = await makeScratch('internet');
  directory = await makeDirectory();
});
afterEach(endDaemons);
afterAll(async () => {
  await directory.remove();
  await scratch.remove();
});

const start = (name: string, ...words: string[]): Promise<Daemon> =>
  startDaemon([...words, '--name', name], { data: join(scratch.path, name) });

/** What a daemon has opened for UDP, and whether the packages for it are in its memory. */
function usedOf({ pid }: Daemon): { udp: string[]; isLoaded: boolean } {
  return {
    udp: openPorts(pid).filter((port) => port.startsWith('udp')),
    isLoaded: readFileSync(`/proc/${pid}/maps`, 'utf8').includes('udx-native'),
  };
}

/** The first changes what starts with this machine. */
const UNUSED = ['service', 'help'];
const NO_HUB = ['--hub-url', 'http://127.0.0.1:1'];

/** Each command as people use it, in an order in which one makes what the next needs. */
function everyCommand(at: (name: string) => string): string[][] {
  const tiny = 'fixtures/tiny-gemma4';
  const made = at('out/tiny-Q8_0.gguf');
  const type = ['--type', 'Q8_0', '--name', 'tiny'];
  const hub = ['--repo', 'some/body', '--dry-run', '--hub-url', 'http://127.0.0.1:9'];
  return [
    ['plan', tiny, ...type],
    ['quantize', tiny, ...type, '--out', at('out')],
    ['convert', tiny, '--type', 'BF16', '--out', at('converted')],
    ['imatrix', tiny, '--chunks', '1', '--out', at('imatrix.gguf')],
    ['inspect', made],
    ['split', made, '--out', at('part')],
    ['merge', at('part-00001-of-00001.gguf'), '--out', at('merged.gguf')],
    ['retouch', made, '--name', 'other', '--out', at('other.gguf')],
    ['release', tiny, ...type, '--out', at('release')],
    ['verify', at('release/tiny-GGUF')],
    ['reproduce', at('release/tiny-GGUF/quantd.lock.json'), '--source', tiny],
    ['publish', at('release/tiny-GGUF'), ...hub],
    ['recipe', 'list'],
    ['dashboard'],
    ['mmproj', 'fixtures/published/gemma4-unified', '--type', 'F16', '--out', at('mmproj.gguf')],
    ...['status', 'runs', 'attach', 'invite', 'invites', 'peers', 'logs', 'clean'].map((name) => [
      name,
    ]),
    ['revoke', 'bench'],
    ['convert', 'fixtures/tiny-gemma4', '--type', 'F16', '--out', at('scored.gguf')],
    ['score', 'fixtures/tiny-gemma4', at('scored.gguf'), '--chunks', '2'],
    ['tune', 'fixtures/tiny-gemma4', at('scored.gguf'), '--out', at('tuned.gguf'), '--dry-run'],
    ['choose', 'fixtures/tiny-gemma4'],
    ['completions', 'bash'],
    ['bugreport', '--dry-run', ...NO_HUB],
  ];
}

test('a run with a worker across the internet matches a single-machine run', async () => {
  // Two groups of chunks, which the coordinator without threads leaves to the other.
  const measured = ['--calibration', 'default', '--chunks', '17'];
  const words = ['quantize', 'fixtures/tiny-gemma4', '--type', 'IQ3_XXS', ...measured, '--yes'];
  const alone = join(scratch.path, 'alone');
  await mustRunQuantd([...words, '--out', alone]);

  const nas = await start('nas', 'up', '--internet', '--dht', directory.node, '--threads', '0');
  // No address but the place: a token for the other end of the world.
  const { addresses } = decodeToken(nas.token, cryptography.sha256, Date.now());
  expect(addresses).toEqual([expect.stringMatching(/^\/ip4\/127\.0\.0\.1\/udp\/\d+\/hole\//)]);

  const attic = await start('attic', 'join', nas.token, '--threads', '1');
  expect(attic.first).toMatchObject({ type: 'joined', coordinator: 'nas' });
  expect(usedOf(attic)).toMatchObject({ isLoaded: true });
  const out = join(scratch.path, 'together');
  const run = await mustRunQuantd([...words, '--out', out, '--json'], { data: nas.data });
  expect(digestsOf(out)).toEqual(digestsOf(alone));
  expect(run.stdout).toContain('"attic"');

  // Later it is found again without a word.
  await attic.stop();
  const again = await start('attic', 'join', '--threads', '1');
  expect(connectedNames(await again.view())).toEqual(['nas']);
  await again.stop();
  const left = await mustRunQuantd(['leave', '--json'], { data: attic.data });
  expect(parseEvents(left)[0]).toMatchObject({ type: 'left', wasTold: true });
});

test('by default, internet support is not loaded and no UDP port is opened', async () => {
  const nas = await start('shelf', 'up', '--listen', '127.0.0.1:0', '--threads', '1');
  const attic = await start('bench', 'join', nas.token, '--threads', '1');
  for (const daemon of [nas, attic]) expect(usedOf(daemon)).toEqual({ udp: [], isLoaded: false });
});

test('no command queries a DHT or loads its code unless asked to', async () => {
  const at = (name: string): string => join(scratch.path, 'silence', name);
  const seen = join(scratch.path, 'seen');
  const watch = `--require=${JSON.stringify(join(root, 'cluster-tests/support/udp-watch.cjs'))}`;
  const environment = { NODE_OPTIONS: watch, UDP_SEEN: seen };
  const up = ['up', '--listen', '127.0.0.1:0', '--threads', '1'];
  const nas = await startDaemon(up, { data: at('nas'), environment });
  await startDaemon(['join', nas.token, '--name', 'bench'], { data: at('bench'), environment });
  const used = new Set(['up', 'join']);
  for (const words of everyCommand(at)) {
    used.add(words[0] ?? '');
    await mustRunQuantd(words, { data: nas.data, environment });
  }
  // Some of these are refused, as there is no such run, machine, hub or file.
  for (const words of [
    ['cancel', '99'],
    ['approve', 'nobody'],
    ['agree', 'some/body'],
    ['doctor', ...NO_HUB],
    ['import', at('missing.gguf'), '--lm-studio'],
    ['limits'],
    ['pause'],
    ['resume'],
    ['retry', '99'],
    ['update', at('missing'), '--check'],
    ['upgrade'],
    ['leave'],
  ]) {
    used.add(words[0] ?? '');
    await runQuantd(words, { data: at('bench'), environment });
  }
  const { stdout } = await mustRunQuantd(['--help-all']);
  const names = [...stdout.matchAll(/^ {2}([a-z]+) /gm)].map(([, name]) => name);
  expect(names.filter((name) => !used.has(name ?? '')).sort()).toEqual(UNUSED.toSorted());
  expect(existsSync(seen)).toBe(false);

  const asked = ['up', '--internet', '--dht', directory.node, '--threads', '1'];
  await startDaemon(asked, { data: at('asked'), environment });
  expect(readFileSync(seen, 'utf8')).toContain('hyperdht');
});

test('an invite with unreachable LAN addresses works only with --internet', async () => {
  // Where nothing listens, as at the address of a home in all others.
  const announce = ['--announce', '127.0.0.1:1'];
  const nas = await start('shed', 'up', '--internet', '--dht', directory.node, ...announce);
  expect(nas.first).toMatchObject({ invite: { needsInternet: true } });
  await expect(start('hut', 'join', nas.token)).rejects.toThrow('quantd join TOKEN --internet');
  const hut = await start('hut', 'join', nas.token, '--internet');
  expect(hut.first).toMatchObject({ type: 'joined' });
});

test('--internet works from the bundle alone, without node_modules', async () => {
  const program = [process.execPath, copyProgram(join(scratch.path, 'a copy'))];
  const words = ['up', '--internet', '--dht', directory.node, '--threads', '1'];
  const data = join(scratch.path, 'bare');
  const daemon = await startDaemon(words, { data, program });
  expect(usedOf(daemon)).toMatchObject({ isLoaded: true });
});

test('two owners can pair their machines with a three-word code', async () => {
  const dht = ['--dht', directory.node, '--threads', '1'];
  const nas = await start('cellar', 'up', '--internet', '--word', ...dht);
  const words = String(nas.first['words']);
  expect(words).toMatch(/^[a-z]+ [a-z]+ [a-z]+$/);
  const wrong = ['join', '--word', `${words} again`, ...dht];
  await expect(start('lost', ...wrong)).rejects.toThrow('QD-8284');

  const mistyped = words.replace(/\w+$/, (last) => (last === 'zoo' ? 'zone' : 'zoo'));
  const attic = await start('roof', 'join', '--word', mistyped, ...dht);
  // From another terminal.
  await attic.cluster.waitNearby(words.toUpperCase());
  await untilCluster(nas, ({ nearby }) => nearby.some(({ name }) => name === 'roof'), 'found');
  // Words bring them together; only both owners make them one cluster.
  await nas.cluster.approve('roof');
  await untilCluster(attic, ({ offers }) => offers.length === 1, 'offered');
  expect(connectedNames(await nas.view())).toEqual([]);
  await attic.cluster.approve('cellar');
  await untilCluster(nas, (view) => connectedNames(view).includes('roof'), 'together');
});
