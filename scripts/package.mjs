// Package: one tarball that installs without a compiler, a registry or Python, and the scripts that install it.
//   npm run package                 quantd-VERSION.tgz, with kernels for x64 and arm64 on Linux
//   npm run package -- --all        also for Windows on x64, and macOS on Arm and x64
//   npm run package -- --here       only for this machine's platform
//   npm run package -- --platform win32-x64,linux-x64 [--isa avx2]      only for these, as tests need it
//   npm run package -- --into DIR
//   npm run package -- --url https://HOST/FOLDER     where the tarball will be published, for piped scripts
// package-layout.mjs says what it contains.
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { thisPlatform } from './native-parts.mjs';
import { NOTICE_SEPARATOR } from './notice.mjs';
import { layOutPackage } from './package-layout.mjs';
import {
  allPlatforms,
  buildPrebuilt,
  buildPtx,
  linuxPlatforms,
  usesZig,
} from './packaging/prebuilds.mjs';
import { readRuntimeLicences } from './packaging/zig-toolchain.mjs';
import { buildOfCheckout, installPackages, runNpm } from './setup.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const { values } = parseArgs({
  options: {
    all: { type: 'boolean', default: false },
    here: { type: 'boolean', default: false },
    platform: { type: 'string' },
    isa: { type: 'string', default: 'all' },
    url: { type: 'string' },
    into: { type: 'string', default: root },
  },
});

function fail(message, status) {
  console.error(message);
  process.exit(status);
}

function choosePlatforms() {
  if ([values.all, values.here, values.platform].filter(Boolean).length > 1) {
    fail('choose one of --all, --here and --platform', 2);
  }
  if (values.here) return [thisPlatform];
  if (process.platform !== 'linux') {
    fail(
      'kernels for other machines are made on Linux; for this one: npm run package -- --here',
      3,
    );
  }
  const chosen = values.platform?.split(',') ?? (values.all ? allPlatforms : linuxPlatforms);
  const unknown = chosen.find((platform) => !allPlatforms.includes(platform));
  if (unknown !== undefined) fail(`--platform takes ${allPlatforms.join(', ')}, not ${unknown}`, 2);
  return chosen;
}

/** `quantd up` in a checkout serves build/package, so a partial package for a test goes elsewhere. */
function prepareStaging() {
  if (values.platform === undefined && values.isa === 'all') {
    const served = join(root, 'build', 'package');
    rmSync(served, { recursive: true, force: true });
    return served;
  }
  const temporary = mkdtempSync(join(tmpdir(), 'quantd-package-'));
  process.on('exit', () => rmSync(temporary, { recursive: true }));
  return temporary;
}

if (values.url !== undefined && !(URL.canParse(values.url) && /^https?:/.test(values.url))) {
  fail(`--url takes the web address of a folder, not ${values.url}`, 2);
}
const platforms = choosePlatforms();
installPackages(false);
const staging = prepareStaging();
buildPtx(platforms, staging);
for (const platform of platforms) buildPrebuilt(platform, staging, values.isa);
await layOutPackage(staging, platforms);
for (const licence of platforms.some(usesZig) ? readRuntimeLicences() : []) {
  appendFileSync(join(staging, 'NOTICE'), NOTICE_SEPARATOR + licence);
}
const into = resolve(values.into);
mkdirSync(into, { recursive: true });
runNpm(['pack', staging, '--pack-destination', into, '--loglevel=error']);
// This module needs the packages that were installed above.
const { writeInstallScripts } = await import('./packaging/install-scripts.mjs');
writeInstallScripts(join(into, `quantd-${buildOfCheckout().version}.tgz`), values.url);
