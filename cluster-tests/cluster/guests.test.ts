/**
 * Goal: strangers help with a release, two of them lie, and it has the bytes of one machine alone. A guest
 * reaches nothing of the trusted cluster but its coordinator, and does only what its user has agreed to.
 * Method: real daemons and the loopback hub; the liars' kernels change one bit.
 *
 * @module-tag long
 */

import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { loadIdentity } from '../../daemon/adapters/disk/cluster-store.ts';
import { cryptography } from '../../daemon/adapters/disk/cryptography.ts';
import { CONTRACT } from '../../daemon/core/ids/unit-id.ts';
import { peerIdOf } from '../../daemon/core/membership/peer-id.ts';
import { decodeToken } from '../../daemon/core/membership/token.ts';
import { programDigest } from '../../daemon/core/plan/used-kernels.ts';
import { readAttestation } from '../../daemon/core/release/read-attestations.ts';
import { readSelfTests } from '../../kernels/self-tests.mjs';
import { comparison } from '../../proto/formats/comparison.ts';
import type { GuestsView } from '../../proto/reports/guests.ts';
import { root } from '../support/built.ts';
import {
  connectedNames,
  type Daemon,
  endDaemons,
  openPorts,
  startDaemon,
  untilCluster,
} from '../support/cluster.ts';
import { digestsOf, startRun } from '../support/cluster-run.ts';
import { type LoopbackHub, startHub, TOKEN } from '../support/hub/loopback-hub.ts';
import { directoryRepository } from '../support/hub/repository.ts';
import { loopbackNode, madeHello } from '../support/network/loopback-nodes.ts';
import { makeScratch, mustRunQuantd, runQuantd } from '../support/quantd.ts';

const CHECKPOINT = join(root, 'fixtures/tiny-gemma4');
const MODEL = 'test-org/tiny';
const GUESTS_TOKEN = 'hf_a';
const ALWAYS = ['--busy', '100'];

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let hub: LoopbackHub;
let nas: Daemon;
let ada: Daemon;
let adasToken: string;
const at = (...names: string[]): string => join(scratch.path, ...names);
const inviteGuest = async (uses = 1): Promise<string> =>
  (await nas.cluster.invite({ role: 'guest', uses, ttlSeconds: 600 })).token;

function kernels(how: string): Record<string, string> {
  const preload = `--require=${JSON.stringify(join(root, 'cluster-tests/support/lying-guest.cjs'))}`;
  return { NODE_OPTIONS: preload, KERNELS: how, ARMED: at('armed'), HELD: at('held') };
}

function visit(name: string, token: string, args: string[], environment = {}): Promise<Daemon> {
  return startDaemon(['join', token, '--name', name, '--threads', '1', ...args], {
    data: at(name),
    environment: { HF_ENDPOINT: hub.url, HF_TOKEN: GUESTS_TOKEN, ...environment },
  });
}

async function ownerOf(name: string): Promise<GuestsView | undefined> {
  const { guests = [] } = await nas.view();
  return guests.find(({ machines }) => machines.some((each) => each.name === name));
}

beforeAll(async () => {
  scratch = await makeScratch('guests');
  hub = await startHub(
    await directoryRepository(CHECKPOINT, { name: MODEL }),
    await directoryRepository(CHECKPOINT, { name: 'test-org/gated', access: 'gated' }),
  );
  const up = ['up', '--name', 'nas', '--threads', '1', '--repeat', '0', '--listen', '127.0.0.1:0'];
  nas = await startDaemon(up, {
    data: at('nas'),
    environment: { ...kernels('slow'), HF_ENDPOINT: hub.url },
  });
  adasToken = await inviteGuest();
  ada = await visit('ada', adasToken, [
    ...ALWAYS,
    '--credit',
    'attic lab of the forum',
    '--upload',
    '200Mbit',
  ]);
});
afterAll(async () => {
  await endDaemons();
  await hub.close();
  await scratch.remove();
});

test('guests that falsify a unit or a sum are reported and banned, and the release is correct', async () => {
  const args = ['release', MODEL, '--hub-url', hub.url, '--type', 'Q4_K_M', '--yes', '--json'];
  args.push(
    '--calibration',
    'fixtures/evaluation.txt',
    '--share-calibration',
    '--ctx',
    '16',
    '--chunks',
    '80',
    '--no-score',
  );
  await mustRunQuantd([...args, '--out', at('alone')]);
  const agreed = [...ALWAYS, '--agree', MODEL];
  const liars = [
    await visit('unit-liar', await inviteGuest(), agreed, kernels('unit')),
    await visit('sum-liar', await inviteGuest(), agreed, kernels('sum')),
  ];
  for (const file of ['armed', 'held']) writeFileSync(at(file), '');

  const run = startRun([...args, '--out', at('together')], nas.data);
  await run.until((event) => event.type === 'layers');
  const { visit: shown } = await untilCluster(
    ada,
    (view) => view.visit?.asked.length === 1,
    'asked',
  );
  expect(shown?.asked).toMatchObject([{ hubUrl: hub.url, repository: MODEL }]);
  await expect
    .poll(async () => (await ownerOf('ada'))?.machines, { timeout: 30_000 })
    .toMatchObject([{ done: 0, activity: 'not agreed' }]);
  await mustRunQuantd(['agree', MODEL], { data: ada.data });
  // The trusted cluster would not wait for them.
  await expect
    .poll(async () => (await ownerOf('sum-liar'))?.machines[0]?.done, { timeout: 300_000 })
    .toBeGreaterThan(0);
  rmSync(at('held'));
  expect(await Promise.all(liars.map(({ ended }) => Promise.race([ended, run.done])))).toEqual([
    3, 3,
  ]);
  rmSync(at('armed'));
  await run.done;

  const [alone = '', together = ''] = ['alone', 'together'].map((out) => at(out, 'tiny-GGUF'));
  const text = (folder: string, file: string): string => readFileSync(join(folder, file), 'utf8');
  expect(digestsOf(together)).toEqual(digestsOf(alone));
  expect(text(together, 'SHA256SUMS')).toBe(text(alone, 'SHA256SUMS'));
  // As when a type or a rebuilder is added: nobody is forgotten.
  const offloaded = text(together, 'guests.ndjson');
  await mustRunQuantd([...args, '--out', at('together')], { data: nas.data });
  expect(text(together, 'guests.ndjson')).toBe(offloaded);
  await mustRunQuantd(['verify', together]);

  const { stdout: peers } = await mustRunQuantd(['peers'], { data: nas.data });
  const output = run.events
    .flatMap((event) => (event.type === 'notice' ? event.text : []))
    .join('\n');
  for (const reported of [peers, output]) {
    expect(reported).toMatch(/unit-liar signed a wrong result for rows \d+ to \d+ of /);
    expect(reported).toMatch(/sum-liar signed a wrong result for the sums of group \d+/);
  }
  expect(await ownerOf('ada')).toMatchObject({ machines: [{ state: 'connected', waiting: 0 }] });
  expect((await nas.view()).epoch).toBe(1);

  // Anyone can hold them to their word.
  const compared = text(together, 'guests.ndjson')
    .trim()
    .split('\n')
    .map((line) => comparison.parse(JSON.parse(line)));
  for (const { peer, units, signature } of compared.flatMap(({ first, second }) => [
    first,
    second,
  ])) {
    readAttestation(JSON.stringify({ peer, units, signature }), 1, cryptography.verify);
  }
  expect(new Set(compared.flatMap(({ isSame, first }) => (isSame ? [] : first.peer))).size).toBe(2);
  expect(text(together, 'REPRODUCE.md')).toContain('| attic lab of the forum |');
  expect(text(together, 'README.md').match(/Thanks to .*\./g)).toEqual([
    'Thanks to attic lab of the forum.',
  ]);
  expect(text(together, 'REPRODUCE.md')).not.toMatch(/liar|\bada\b/);
  // Only the guests have a token.
  expect(hub.asked.filter(({ authorization }) => authorization !== undefined)).toEqual([]);
}, 600_000);

test('guests cannot help with a gated model, and are not even told its name', async () => {
  const invite = ['invite', '--role', 'guest', '--for'];
  const refused = await runQuantd([...invite, 'test-org/gated'], { data: nas.data });
  expect([refused.code, refused.stderr]).toEqual([
    2,
    expect.stringContaining('guests cannot help'),
  ]);
  await mustRunQuantd([...invite, MODEL], { data: nas.data });

  writeFileSync(at('armed'), '');
  const args = ['quantize', 'test-org/gated', '--hub-url', hub.url, '--type', 'Q8_0', '--json'];
  const run = startRun([...args, '--out', at('gated')], nas.data, { HF_TOKEN: TOKEN });
  await run.until(
    (event) => event.type === 'notice' && event.text.startsWith('guests cannot help'),
  );
  expect((await ada.view()).visit?.asked).toEqual([]);
  const accepted = run.events.find((event) => event.type === 'accepted');
  await mustRunQuantd(['cancel', String(accepted?.run)], { data: nas.data });
});

test('rejects guest options on a member invite', async () => {
  const { code, stderr } = await runQuantd([
    'join',
    nas.token,
    '--threads',
    '0',
    '--agree',
    'org/name',
  ]);
  expect([code, stderr]).toEqual([2, expect.stringContaining('QD-8503')]);
});

test('a machine that has agreed to one model does not join as a member later', async () => {
  const own = await makeScratch('agreed');
  onTestFinished(own.remove);
  await mustRunQuantd(['limits', '--agree', 'org/name'], { data: own.path });
  const { code, stderr } = await runQuantd(['join', nas.token], { data: own.path });
  expect([code, stderr]).toEqual([2, expect.stringContaining('QD-8503')]);
});

test('a guest cannot reach or discover the other machines of the trusted cluster', async () => {
  const encoder = await startDaemon(['join', nas.token, '--name', 'tower', '--threads', '0'], {
    data: at('tower'),
  });
  const { members, listens } = await untilCluster(
    encoder,
    (view) => connectedNames(view).length === 1,
    'in',
  );
  expect(members.map(({ name }) => name)).toEqual(['nas', 'tower']);
  const view = await ada.view();
  expect(view.members.map(({ name }) => name)).toEqual(['nas', 'ada']);
  expect([view.listens, openPorts(ada.pid)]).toEqual([[], []]);
  for (const change of [[], ['--threads', '0']]) {
    const { stderr } = await runQuantd(['limits', 'ada', ...change], nas);
    expect(stderr).toContain("a guest's limits are its own");
  }
  await ada.stop();

  // With all that the guest has, and a program that is curious.
  const token = decodeToken(adasToken, cryptography.sha256, Date.now());
  const { privateKey, publicKey } = await loadIdentity(ada.data);
  const self = { peer: peerIdOf(publicKey), identity: privateKey };
  const heard: string[] = [];
  const curious = await loopbackNode(self, [], {
    networkKeys: [{ epoch: 0, key: token.networkKey }],
    roleOf: () => 'coordinator',
    hello: {
      ...madeHello,
      version: members[0]?.version ?? '',
      contract: CONTRACT,
      selfTests: programDigest(cryptography.sha256, readSelfTests()),
    },
  });
  try {
    curious.network.listen({ message: (_, { kind }) => heard.push(kind) });
    curious.keep(token.cluster, token.addresses);
    await vi.waitFor(() => expect(curious.network.peers()).toHaveLength(1), 20_000);
    const peer = members.find(({ isSelf }) => isSelf)?.peer ?? '';
    const signal = AbortSignal.timeout(10_000);
    const asked = curious.ask(
      { peer, addresses: listens },
      '/quantd/checkup/1',
      Uint8Array.of(0),
      signal,
    );
    await expect(asked).rejects.toMatchObject({ cause: { obstacles: new Set(['shut']) } });
    // News for every machine of the trusted cluster.
    await nas.cluster.revoke('tower');
    await encoder.ended;
    await vi.waitFor(() => expect(curious.network.peers()).toHaveLength(1), 20_000);
    // A standing says only whether its sender is paused, and its bandwidth.
    expect(heard.filter((kind) => kind !== 'standing')).toEqual([]);
  } finally {
    await curious.stop();
  }
});
