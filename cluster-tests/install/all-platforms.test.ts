/**
 * Builds the package for all five platforms and checks its imports. Then a user without a compiler installs it, and
 * runs it natively and on emulated Arm.
 *
 * @module-tag long
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import process from 'node:process';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { packOwn } from '../../daemon/adapters/package/own-package.ts';
import { fetchNode, supportedNode } from '../../scripts/node-builds.mjs';
import { addonPath, root } from '../support/built.ts';
import { digestsOf } from '../support/cluster-run.ts';
import { makeUser, type User } from '../support/install/installed.ts';
import { TARBALL } from '../support/install/test-package.ts';
import { makeScratch, mustRunQuantd } from '../support/quantd.ts';
import { isLeftToSoak } from '../support/soak.ts';

const PLATFORMS = ['darwin-arm64', 'darwin-x64', 'linux-arm64', 'linux-x64', 'win32-x64'];
const ADDON = basename(addonPath);
const TIMEOUT_MS = 2 * 60 * 60 * 1000;

const checkImports = (prebuilds: string) =>
  spawnSync(process.execPath, [join(root, 'scripts/packaging/check-imports.mjs'), prebuilds], {
    encoding: 'utf8',
  });

describe.skipIf(isLeftToSoak('the package for all platforms'))(
  'the package',
  { timeout: TIMEOUT_MS },
  () => {
    let scratch: Awaited<ReturnType<typeof makeScratch>>;
    let user: User;
    let installed: string;
    let quantize: string[];
    let reference: Map<string, string>;

    async function mustRun(argv: readonly string[]): Promise<void> {
      const { code, stderr } = await user.run(argv);
      expect(code, stderr).toBe(0);
    }

    beforeAll(async () => {
      scratch = await makeScratch('all-platforms');
      user = await makeUser(process.execPath, { commands: ['qemu-aarch64'] });
      execFileSync(process.execPath, [
        join(root, 'scripts/package.mjs'),
        '--all',
        '--into',
        scratch.path,
      ]);
      const tarball = TARBALL;
      await mustRun([
        'npm',
        'install',
        '-g',
        '--offline',
        user.give(join(scratch.path, tarball), tarball),
      ]);
      installed = join(user.home, 'npm packages/lib/node_modules/quantd');

      const source = user.give(join(root, 'fixtures/tiny-gemma4'), 'model');
      const text = join(user.home, 'text.txt');
      writeFileSync(
        text,
        readFileSync(join(root, 'fixtures/evaluation.txt'), 'utf8').slice(0, 4000),
      );
      const calibration = ['--calibration', text, '--chunks', '2', '--ctx', '32'];
      quantize = ['quantize', source, '--type', 'Q4_K_M', ...calibration, '--solo'];
      const out = join(scratch.path, 'reference');
      await mustRunQuantd([...quantize, '--out', out]);
      reference = digestsOf(out);
      expect(reference.size).toBeGreaterThan(0);
    }, TIMEOUT_MS);

    afterAll(async () => {
      await user.remove();
      await scratch.remove();
    });

    test('imports only what the system or Node provides', () => {
      const { status, stdout, stderr } = checkImports(join(installed, 'prebuilds'));
      expect(status, stderr).toBe(0);
      expect(stdout.match(/^[\w-]+/gm)).toEqual(PLATFORMS);
    });

    test.each(PLATFORMS)('would fail the import check with an unknown import on %s', (platform) => {
      const damaged = join(scratch.path, `damaged-${platform}`);
      cpSync(join(installed, 'prebuilds', platform), join(damaged, platform), { recursive: true });
      const addon = join(damaged, platform, ADDON);
      writeFileSync(
        addon,
        readFileSync(addon, 'latin1').replaceAll('napi_wrap', 'napi_warp'),
        'latin1',
      );
      expect(checkImports(damaged)).toMatchObject({
        status: 1,
        stderr: expect.stringContaining('napi_warp'),
      });
    });

    test('has matmul loops for Apple silicon that mostly multiply and never spill', () => {
      const script = join(root, 'scripts/packaging/check-arm-loops.mjs');
      const addon = join(installed, 'prebuilds/darwin-arm64', ADDON);
      const { status, stderr } = spawnSync(process.execPath, [script, addon], { encoding: 'utf8' });
      expect(status, stderr).toBe(0);
    });

    test('has the licences of the linked runtimes', () => {
      expect(readFileSync(join(installed, 'NOTICE'), 'utf8')).toMatch(
        /Zig contributors.*LLVM Exceptions.*mingw-w64/s,
      );
    });

    test('includes every platform when it is served to other machines', async () => {
      const { build } = JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8'));
      const served = await packOwn(join(installed, 'build'), build);
      const names = execFileSync('tar', ['tz'], { input: served?.bytes, encoding: 'utf8' }).split(
        '\n',
      );
      for (const platform of PLATFORMS) {
        expect(names).toContain(`package/prebuilds/${platform}/${ADDON}`);
        expect(names).toContain(`package/build/native/${platform}/sodium-native.node`);
        expect(names).toContain(`package/build/native/${platform}/udx-native.node`);
      }
    });

    test("matches the checkout's output without a compiler", async () => {
      await mustRun(['quantd', ...quantize, '--out', 'native']);
      expect(digestsOf(join(user.home, 'native'))).toEqual(reference);
    });

    test("matches the checkout's output on emulated Arm", async () => {
      user.give(fetchNode(supportedNode, 'linux-arm64'), 'node-arm64');
      // The command starts its daemon by process.execPath, which must lead to the emulator too.
      const node = join(user.home, 'emulated-node');
      writeFileSync(`${node}.cjs`, `process.execPath = ${JSON.stringify(node)};`);
      const command =
        'qemu-aarch64 -L /usr/aarch64-linux-gnu "$HOME/node-arm64" --require "$0.cjs" "$@"';
      writeFileSync(node, `#!/bin/sh\nexec ${command}\n`, { mode: 0o755 });
      await mustRun([
        node,
        join(installed, 'cli/quantd'),
        ...quantize,
        '--out',
        'arm',
        '--data',
        'arm-data',
      ]);
      expect(digestsOf(join(user.home, 'arm'))).toEqual(reference);
    });
  },
);
