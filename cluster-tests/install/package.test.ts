/**
 * Goal: who installs the package has the program, without a compiler and without a registry, and it
 * makes the same bytes as a checkout. Method: the tarball is made and installed with npm by an
 * ordinary user who has nothing in the PATH but Node, npm and a shell.
 *
 * @module-tag long
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { mkdir, symlink } from 'node:fs/promises';
import { delimiter, dirname, join } from 'node:path';
import process from 'node:process';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { fetchNode, fetchNpm, supportedNode, supportedNpms } from '../../scripts/node-builds.mjs';
import { packagedAddon, root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeUser, type Started, type User } from '../support/install/installed.ts';
import { useLibrary } from '../support/install/library-project.ts';
import { shareCompiler } from '../support/install/shared-objects.ts';
import { editPackage, providePackage, TARBALL, version } from '../support/install/test-package.ts';
import { makeDirectory } from '../support/network/local-dht.ts';
import { requireOrSkip } from '../support/privileges.ts';
import { makeScratch, mustRunQuantd, type Run } from '../support/quantd.ts';
import { sampleCases, soakTest } from '../support/soak.ts';

const SOURCE = 'fixtures/tiny-gemma4';
const WORDS = ['--type', 'Q4_K_M', '--name', 'tiny'];
// The kernels for graphics cards take 1.3 MB of it.
const TARBALL_BYTES_MAX = 7_300_000;
const reason = process.platform === 'linux' ? undefined : 'the package is made on Linux';

let scratch: Awaited<ReturnType<typeof makeScratch>>;
let reference: Map<string, string>;

const ownTarball = (): string => join(providePackage(), TARBALL);

/** Builds the package for both kinds of Linux, once. @returns its path */
function packWhole(): string {
  const tarball = join(scratch.path, 'whole', TARBALL);
  const script = join(root, 'scripts/package.mjs');
  if (!existsSync(tarball)) execFileSync(process.execPath, [script, '--into', dirname(tarball)]);
  return tarball;
}

async function must(run: Promise<Run>): Promise<string> {
  const { code, stdout, stderr } = await run;
  expect(code, `${stdout}\n${stderr}`).toBe(0);
  return stdout;
}

/** By a directory of the test's own: what it takes has come with the package. */
async function openToInternet(user: User): Promise<void> {
  const directory = await makeDirectory();
  const up = user.start(['quantd', 'up', '--internet', '--dht', directory.node]);
  try {
    expect(await untilSaid(up, /In another terminal/)).toContain('quantd join');
  } finally {
    up.kill();
    await once(up, 'exit');
    await directory.remove();
  }
}

/** The main job as the user does it, with the bytes of the checkout; then nothing of it is left. */
async function useAndUninstall(user: User): Promise<void> {
  const source = user.give(join(root, SOURCE), 'Modèle 1');
  expect(await must(user.run(['quantd', '--version']))).toContain(version);
  await must(user.run(['quantd', 'quantize', source, ...WORDS, '--out', 'out']));
  await openToInternet(user);
  expect(digestsOf(join(user.home, 'out'))).toEqual(reference);
  await must(user.run(['npm', 'uninstall', '-g', 'quantd']));
  for (const folder of ['bin', 'lib/node_modules']) {
    expect(readdirSync(join(user.home, 'npm packages', folder))).toEqual([]);
  }
}

/** All that it has said when the pattern is in it; an error where it ends before. */
async function untilSaid({ stdout }: Started, pattern: RegExp): Promise<string> {
  let output = '';
  // Whose output nobody takes would end.
  const texts = stdout.setEncoding('utf8').iterator({ destroyOnReturn: false });
  for await (const text of texts) {
    output += text;
    if (pattern.test(output)) return output;
  }
  throw new Error(`it ended after:\n${output}`);
}

describe.skipIf(requireOrSkip('the package', reason))('the package', () => {
  beforeAll(async () => {
    scratch = await makeScratch('package');
    const out = join(scratch.path, 'reference');
    await mustRunQuantd(['quantize', SOURCE, ...WORDS, '--out', out]);
    reference = digestsOf(out);
    expect(reference.size).toBe(1);
  });
  afterAll(() => scratch.remove());

  const install = async (user: User, tarball: string): Promise<Run> => {
    const given = user.give(tarball, 'quantd.tgz');
    return user.run(['npm', 'install', '-g', '--offline', given]);
  };

  test('installs without a compiler, gives identical output and leaves no files behind', async () => {
    const tarball = ownTarball();
    expect(readFileSync(tarball).length).toBeLessThan(TARBALL_BYTES_MAX);
    const names = execFileSync('tar', ['tzf', tarball], { encoding: 'utf8' });
    expect(names).toContain('package/build/ptx/descend-Q4_K.ptx');
    const user = await makeUser(process.execPath);
    try {
      await must(install(user, tarball));
      await useAndUninstall(user);

      // Where none of its kernels run the first command builds some, or says what to install.
      const withoutKernels = editPackage(join(scratch.path, TARBALL), (folder) =>
        rmSync(join(folder, 'prebuilds'), { recursive: true }),
      );
      await must(install(user, withoutKernels));
      const refused = await user.run(['quantd', 'quantize', 'Modèle 1', ...WORDS, '--out', 'none']);
      expect(refused.code).toBe(3);
      expect(refused.stderr).toContain('apt-get install g++');
    } finally {
      await user.remove();
    }
  });

  test('can be imported as a typed library by another project', () => {
    const project = join(scratch.path, 'project');
    useLibrary(project, ['--offline', ownTarball()], process.env);
    expect(digestsOf(join(project, 'out'))).toEqual(reference);
  });

  describe.each(sampleCases(supportedNpms, supportedNpms.slice(-1)))(
    'with npm %s',
    (npmVersion) => {
      const installs = async (tarball: string): Promise<void> => {
        const user = await makeUser(fetchNode(supportedNode), { npm: fetchNpm(npmVersion) });
        try {
          await must(install(user, tarball));
          await useAndUninstall(user);
        } finally {
          await user.remove();
        }
      };
      test("installs from this machine's tarball", () => installs(ownTarball()));
      soakTest('installs from the whole tarball', () => installs(packWhole()));

      soakTest('installs from a git URL', async () => {
        // Like people who build programs: with git, a compiler, and a cache of npm's.
        const home = join(scratch.path, `Zoë Müller ${npmVersion}`);
        const tools = join(home, 'tools');
        await mkdir(tools, { recursive: true });
        await shareCompiler(root, tools);
        await symlink(join(fetchNpm(npmVersion), 'bin/npm-cli.js'), join(tools, 'npm'));
        const folders = [join(home, 'bin'), tools, dirname(fetchNode(supportedNode))];
        const PATH = [...folders, process.env['PATH']].join(delimiter);
        const env = {
          ...process.env,
          PATH,
          npm_config_prefix: home,
          QUANTD_DATA: join(home, 'data'),
        };
        const run = (command: string, ...args: string[]): string =>
          execFileSync(command, args, { cwd: home, env, encoding: 'utf8', stdio: 'pipe' });
        run('npm', 'install', '-g', '--allow-git=all', `git+file://${root}`);
        run('quantd', 'quantize', join(root, SOURCE), ...WORDS, '--out', 'out');
        expect(digestsOf(join(home, 'out'))).toEqual(reference);
        run('npm', 'uninstall', '-g', 'quantd');
        expect(readdirSync(join(home, 'lib/node_modules'))).toEqual([]);

        const project = join(home, 'project');
        useLibrary(project, ['--allow-git=all', `git+file://${root}`], env);
        expect(digestsOf(join(project, 'out'))).toEqual(reference);
      });
    },
  );

  soakTest(
    'the kernels run on any system that Node 26 runs on, and those for Arm pass their self-test',
    () => {
      packWhole();
      for (const platform of ['linux-x64', 'linux-arm64']) {
        const args = ['--version-info', packagedAddon(platform)];
        const needs = execFileSync('readelf', args, { encoding: 'utf8' });
        expect(needs).not.toContain('GLIBCXX');
        const minors = [...needs.matchAll(/GLIBC_2\.(\d+)/g)].map(([, minor]) => Number(minor));
        expect(Math.max(...minors)).toBeLessThanOrEqual(28);
      }
      const arm = process.arch === 'arm64';
      const emulator = arm ? [] : ['qemu-aarch64', '-L', '/usr/aarch64-linux-gnu'];
      const [command = '', ...args] = [
        ...[...emulator, fetchNode(supportedNode, 'linux-arm64')],
        ...[join(root, 'kernels/self-test.mjs'), packagedAddon('linux-arm64')],
      ];
      const { stdout, stderr } = spawnSync(command, args, { encoding: 'utf8' });
      expect(stdout, stderr).toBe('self-test passed: neon, scalar\n');
    },
  );
});
