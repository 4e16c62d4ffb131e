// Long tests: runs the checks of the kernels, and the tests that are tagged `long`.
//   npm run test:long
//   npm run test:long -- downloads wine      only these areas: `kernels`, `macos`, or a part of the path of test files
// @ts-check
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { provide } from './debian-packages.mjs';
import { setup } from './setup.mjs';
import { runTests } from './testing/run-tests.mjs';
import { hasLong, testFiles } from './testing/test-files.mjs';

/** These checks compile the kernels in other ways, so they are scripts instead of test files. */
const SCRIPTS = {
  kernels: 'scripts/kernel-checks.mjs',
  macos: 'scripts/packaging/check-macos.mjs',
};

/** The Debian packages for each command that some test needs. */
const TOOLS = {
  ip: ['iproute2'],
  nft: ['nftables'],
  tmux: ['tmux'],
  zsh: ['zsh'],
  fish: ['fish'],
  shasum: ['perl'],
  // exFAT is a file system without sockets.
  'mount.exfat-fuse': ['exfat-fuse'],
  'mkfs.exfat': ['exfatprogs'],
  mergerfs: ['mergerfs'],
  openssl: ['openssl'],
  'aarch64-linux-gnu-g++': ['g++-aarch64-linux-gnu'],
  'qemu-aarch64': ['qemu-user'],
  'clang++-22': ['clang-22', 'libclang-rt-22-dev'],
  'llvm-objdump': ['llvm'],
  wine: ['wine', 'wine64'],
  curl: ['curl'],
  wget: ['wget'],
  zip: ['zip'],
  shellcheck: ['shellcheck'],
  'desktop-file-validate': ['desktop-file-utils'],
  chromium: ['chromium', 'fonts-dejavu-core'],
};

// A script exits with this status after it has said which tool to install.
const TOOL_MISSING = 3;

/** An area may be named in the plural. @param {string} area @param {string} name */
const isInArea = (area, name) => name.includes(area.replace(/s$/, ''));

/** @param {string[]} command a script and its arguments */
async function runScript(...command) {
  const [status] = await once(spawn(process.execPath, command, { stdio: 'inherit' }), 'close');
  return status === 0 || (status === TOOL_MISSING && process.env.CI === undefined);
}

const areas = process.argv.slice(2);
const longFiles = testFiles().filter(hasLong);
const names = [...Object.keys(SCRIPTS), ...longFiles];
const unknown = areas.find((area) => !names.some((name) => isInArea(area, name)));
if (unknown !== undefined) {
  console.error(
    `test:long: "${unknown}" is neither kernels, macos, nor in the path of a long test`,
  );
  process.exit(2);
}
/** @param {string} name */
const isChosen = (name) => areas.length === 0 || areas.some((area) => isInArea(area, name));

await setup({ dev: true });
provide(Object.keys(TOOLS), Object.values(TOOLS).flat());
// Several test files need it at once.
await runScript('kernels/build.mjs', '--only-ptx');
const scripts = Object.entries(SCRIPTS).filter(([name]) => isChosen(name));
// The scripts run at the same time, since each of them often leaves a core idle.
const passed = await Promise.all(scripts.map(([, script]) => runScript(script)));
const failedScripts = scripts.filter((_, at) => !passed[at]);
const { hasPassed } = await runTests(longFiles.filter(isChosen), 'long');
for (const [, script] of failedScripts) console.log(`FAILED  ${script}`);
process.exitCode = hasPassed && failedScripts.length === 0 ? 0 : 1;
