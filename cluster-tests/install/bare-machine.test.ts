/**
 * Goal: an ordinary user on a machine without Node pastes one line, and the machine works for the cluster.
 * Method: minimal Debian roots in a network of their own, with a mirror of Node. The line is typed into bash in a terminal.
 *
 * @module-tag long
 */

import { cpSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { fetchNode } from '../../scripts/node-builds.mjs';
import { root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeDebianMachine, whyNoDebianRoot } from '../support/install/debian-root.ts';
import { MIRRORED_NODE, provideMirror, serveFolder } from '../support/install/node-mirror.ts';
import { Terminal } from '../support/install/terminal.ts';
import {
  makeOldPackage,
  OLD_VERSION,
  providePackage,
  version,
} from '../support/install/test-package.ts';
import { makeNetwork, type TestNetwork, whyNoNamespaces } from '../support/network/namespaces.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { isLeftToSoak } from '../support/soak.ts';

// Debian 12 and Ubuntu 24.04 have Node 18.
const OLD_NODE = '18.20.4';
const SOURCE = 'fixtures/tiny-gemma4';
const OPTIONS = '--type Q4_K_M --name tiny';
const LINE = /^ {2}(sh -c .*)\n/m;
const SETUP_MS = 20 * 60_000;

interface Machine {
  readonly home: string;
  readonly bin: string;
  /** Starts a command in a new login shell. */
  start(command: string): Terminal;
  /** Pastes a line into an interactive shell, which exits when the line has ended. */
  paste(line: string): Terminal;
}

const isLeftOut =
  isLeftToSoak('a bare machine') ||
  requireOrSkip('a bare machine', whyNoNamespaces() ?? whyNoDebianRoot());

describe.skipIf(isLeftOut)('on minimal Debian', () => {
  let scratch: Awaited<ReturnType<typeof makeScratch>>;
  let network: TestNetwork | undefined;
  let nas: Machine;
  let bare: Machine;
  let dated: Machine;
  let up: Terminal;
  const members = new Map<Machine, Terminal>();

  beforeAll(async () => {
    scratch = await makeScratch('bare-machine');
    network = await makeNetwork(3);
    const { hosts } = network;
    const mirror = await serveFolder(provideMirror(), hosts[0]);
    const makeMachine = (index: number, homeName: string): Machine => {
      const environment = { QUANTD_NODE_MIRROR: mirror.url, QUANTD_DHT: 'none' };
      const machine = makeDebianMachine(join(scratch.path, `${index}`), homeName, environment);
      const prefix = [...(hosts[index]?.prefix ?? []), ...machine.prefix];
      return {
        ...machine,
        start: (command) => new Terminal([...prefix, 'bash', '-lc', command]),
        paste: (line) => {
          const terminal = new Terminal([...prefix, 'script', '-qec', 'bash -i', '/dev/null']);
          terminal.type(`${line}; exit`);
          return terminal;
        },
      };
    };
    [nas, bare, dated] = [makeMachine(0, 'nas'), makeMachine(1, 'Zoë Müller'), makeMachine(2, 'b')];
    cpSync(fetchNode(OLD_NODE), join(dated.bin, 'node'));
    cpSync(fetchNode(MIRRORED_NODE), join(nas.bin, 'node'));
    cpSync(join(root, SOURCE), join(nas.home, 'model'), { recursive: true });
    cpSync(providePackage(), join(nas.home, 'new'), { recursive: true });
    makeOldPackage(join(nas.home, 'old.tgz'));
    await nas.start('sh new/install.sh old.tgz').finish();
    up = startCoordinator();
  }, SETUP_MS);

  afterAll(async () => {
    await network?.remove();
    await scratch.remove();
  });

  // Without threads, the coordinator leaves all work to the others.
  const startCoordinator = () => nas.start('exec quantd up --lan --name nas --threads 0');

  async function joinByLine(machine: Machine): Promise<void> {
    const [line, invite] = [await up.waitFor(LINE), await up.waitFor(/^ {2}(qd1\S+)\n/m)];
    expect(line).not.toContain(invite);
    const terminal = machine.paste(line);
    members.set(machine, terminal);
    await terminal.waitFor(/invite \(qd1/);
    terminal.type(invite);
    await terminal.waitFor(/joined nas.*after logout and restart.*\n {2}quantd service install\n/s);
    expect(terminal.output).toContain(`with its own Node ${MIRRORED_NODE}`);
  }

  async function expectSharedRun(out: string): Promise<void> {
    const output = await nas.start(`quantd quantize model ${OPTIONS} --out ${out} --json`).finish();
    const { peers }: { peers: { name: string; units: number }[] } = JSON.parse(
      /.*"type":"done".*/.exec(output)?.[0] ?? '',
    );
    const worker = await up.waitFor(/^(\S+) \(\S+\) is connected/m);
    expect(peers.filter(({ name, units }) => name === worker && units > 0)).toHaveLength(1);
    const reference = join(scratch.path, 'reference');
    await mustRunQuantd(['quantize', SOURCE, ...OPTIONS.split(' '), '--out', reference]);
    expect(digestsOf(join(nas.home, out))).toEqual(digestsOf(reference));
  }

  test('a machine with Node 18 joins, computes a run, and keeps its Node', async () => {
    await joinByLine(dated);
    await expectSharedRun('first');
    expect(await dated.start('node --version').finish()).toBe(`v${OLD_NODE}\n`);
    await dated.start('quantd leave').finish();
    await members.get(dated)?.finish();
  });

  test('a machine without Node joins, from a home with a space and an accent', async () => {
    const findTools = 'for each in node npm g++ cc; do command -v $each; done; true';
    expect(await bare.start(findTools).finish()).toBe('');
    await joinByLine(bare);
    await nas.start('quantd clean --all').finish();
    await expectSharedRun('second');
    expect(await bare.start(`${findTools}; quantd --version`).finish()).toMatch(/^0\.0\.9 /);
    expect(readdirSync(bare.home).sort()).toEqual(['.bashrc', '.local', '.profile']);
  });

  test('a member with an old version gets a line that upgrades it while it is running', async () => {
    expect(await nas.start('sh new/install.sh').finish()).toMatch(/still running/);
    expect(await nas.start('quantd status --json').finish()).toContain(`"${OLD_VERSION}"`);
    await up.stop();
    up = startCoordinator();

    const line = await up.waitFor(/^This installs quantd .*\n\n.*\n {2}(sh -c .*)\n/m);
    const terminal = bare.paste(line);
    await terminal.waitFor(/joined nas/);
    expect(terminal.output).toContain(`stopped the running quantd ${OLD_VERSION}`);
    expect(terminal.output).not.toMatch(/Downloading .*node-v/);
    await members.get(bare)?.finish();
    expect(await bare.start('quantd status --json').finish()).toContain(`"version":"${version}"`);
  });

  test('uninstalling waits for the daemon to be stopped, and keeps the data directory', async () => {
    const uninstall = 'sh ~/.local/lib/quantd/install.sh --uninstall';
    await expect(bare.start(uninstall).finish()).rejects.toThrow(/still running/);
    await bare.start('quantd leave').finish();
    await bare.start(uninstall).finish();
    expect(readdirSync(join(bare.home, '.local'))).toEqual(['share']);
    expect(existsSync(join(bare.home, '.local/share/quantd/identity'))).toBe(true);
  });
});
