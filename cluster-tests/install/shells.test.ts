/**
 * Goal: the installer promises that new terminals find quantd only if they do, and otherwise names the true obstacle.
 * Method: an ordinary user installs into homes with awkward files, and real shells look for the command.
 *
 * @module-tag long
 */

import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { makeUser } from '../support/install/installed.ts';
import { addBuild, MIRRORED_NODE, serveFolder } from '../support/install/node-mirror.ts';
import { providePackage } from '../support/install/test-package.ts';
import { requireOrSkip, whyFails, whyNoRoot } from '../support/privileges.ts';
import { withSmallDisk } from '../support/small-disk.ts';

const COMMANDS =
  'cat curl df dirname getconf grep gzip id ls mkdir mktemp mv rm rmdir sed sha256sum tar tr uname';

async function makeHome(shell: string, node: string | null = process.execPath) {
  const user = await makeUser(node ?? undefined, {
    commands: [...COMMANDS.split(' '), shell],
    npm: null,
  });
  onTestFinished(user.remove);
  const given = join(user.home, '..', 'given');
  cpSync(providePackage(), given, { recursive: true });
  const run = async (line: string, more = {}): Promise<string> => {
    const { stdout, stderr } = await user.run(['sh', '-c', line], {
      SHELL: join(user.tools, shell),
      ...more,
    });
    return stdout + stderr;
  };
  return { ...user, run, install: (more = {}) => run('sh ../given/install.sh', more) };
}

describe.skipIf(requireOrSkip('awkward homes', whyNoRoot()))('install.sh', () => {
  test('names a startup file that it cannot write, and promises nothing', async () => {
    const { home, install } = await makeHome('bash');
    writeFileSync(join(home, '.bash_profile'), '# of root\n');
    const output = await install();
    expect(output).toMatch(/cannot write to .*\.bash_profile, so add this line.*\n {2}case /);
    expect(output).not.toContain('will find');
  });

  test.for([
    ['zsh', 'mkdir z; : >z/.zshrc; echo "ZDOTDIR=~/z" >.zshenv'],
    ['tcsh', ': >.tcshrc'],
  ] as const)('a new %s finds quantd', async ([shell, prepare], { skip }) => {
    const missing = whyFails(shell, '-c', 'true');
    skip(missing !== undefined, missing);
    const { run, install } = await makeHome(shell);
    await run(prepare);
    expect(await install()).toContain('New terminals will find quantd');
    expect(await run(`${shell} -ic 'quantd --version'`)).toMatch(/^\d+\.\d+/m);
  });

  test.each(['.local', '.local/bin'])('names the owner of %s', async (folder) => {
    const { home, run, install } = await makeHome('bash');
    if (folder !== '.local') await run('mkdir .local');
    mkdirSync(join(home, folder));
    expect(await install()).toMatch(/belongs to root.*sudo chown -R nobody/);
  });

  test('names noexec, and installs nothing', async () => {
    const { home, install } = await makeHome('bash');
    await withSmallDisk(join(home, '.local'), '200m', async ({ path }) => {
      execFileSync('mount', ['-o', 'remount,noexec', path]);
      expect(await install()).toMatch(/^error: the disk of .* is mounted with noexec[^\n]*\n$/);
    });
  });

  test('gets a Node from a mirror without latest folders, with a curl that may write only to a pipe', async () => {
    const { home, tools, install } = await makeHome('bash', null);
    const mirror = join(home, '..', 'mirror');
    const node = join(home, '..', 'fake-node');
    writeFileSync(node, '#!/bin/sh\necho "the mirrored Node ran"\n', { mode: 0o755 });
    addBuild(mirror, MIRRORED_NODE, `linux-${process.arch}`, node);
    rmSync(join(mirror, `v${MIRRORED_NODE}`));
    renameSync(join(mirror, 'latest-v26.x'), join(mirror, `v${MIRRORED_NODE}`));
    writeFileSync(
      join(mirror, 'index.tab'),
      `version\tdate\nv25.0.0\t2027\nv${MIRRORED_NODE}\t2026\nv24.0.0\t2025\n`,
    );
    renameSync(join(tools, 'curl'), join(tools, 'real-curl'));
    const curl = '#!/bin/sh\n[ -p /dev/stdout ] || exit 23\nexec real-curl "$@"\n';
    writeFileSync(join(tools, 'curl'), curl, { mode: 0o755 });
    const served = await serveFolder(mirror);
    onTestFinished(served.stop);
    expect(await install({ QUANTD_NODE_MIRROR: served.url })).toContain('the mirrored Node ran');
  });

  test("keeps working when Homebrew replaces Node's version", async () => {
    const { home, tools, run, install } = await makeHome('bash');
    const brew = (...names: string[]): string => join(home, '..', 'homebrew', ...names);
    for (const folder of ['Cellar/node/1/bin', 'opt']) mkdirSync(brew(folder), { recursive: true });
    renameSync(join(tools, 'node'), brew('Cellar/node/1/bin/node'));
    symlinkSync('../Cellar/node/1', brew('opt/node'));
    await install({ PATH: `${brew('opt/node/bin')}:${tools}` });
    renameSync(brew('Cellar/node/1'), brew('Cellar/node/2'));
    rmSync(brew('opt/node'));
    symlinkSync('../Cellar/node/2', brew('opt/node'));
    expect(await run('.local/bin/quantd --version')).toMatch(/^\d+\.\d+/);
  });
});
