// Tests: sets up what is missing, then runs what matters most, or the rest.
//   npm test              every test without the tag `long`: the most important ones
//   npm run test:long     those with it, and the kernels' checks
//   npm run test:all      both, one after the other
import { provide } from './debian-packages.mjs';
import { runOrExit, setup, timed } from './setup.mjs';
import { hasLong, isLong, runVitest, testFiles } from './test-files.mjs';

const long = process.argv.includes('--long');
const times = [];
const part = async (name, work) => times.push([name, await timed(work)]);

await part('set-up', () => setup({ dev: true, isas: long ? 'all' : 'native' }));
// Hosts in network namespaces with firewalls.
await part('packages', () => {
  provide(['ip'], ['iproute2']);
  if (long) provide(['tmux', 'zsh', 'fish'], ['tmux', 'zsh', 'fish']);
  if (long) provide(['chromium'], ['chromium', 'fonts-dejavu-core']);
  // A drive that knows no sockets.
  if (long) provide(['mount.exfat-fuse', 'mkfs.exfat'], ['exfat-fuse', 'exfatprogs']);
  if (long) provide(['nft'], ['nftables']);
  // The package has kernels for Arm, which run emulated.
  if (long && process.arch !== 'arm64')
    provide(['aarch64-linux-gnu-g++', 'qemu-aarch64'], ['g++-aarch64-linux-gnu', 'qemu-user']);
});
if (long) {
  await part('kernel checks', () => runOrExit(process.execPath, ['scripts/kernel-checks.mjs']));
}
let status = 1;
await part('vitest', () => {
  const files = testFiles().filter((file) => (long ? hasLong(file) : !isLong(file)));
  status = runVitest(files, long ? 'long' : '!long');
});
for (const [name, seconds] of times) console.log(`time  ${name.padEnd(14)} ${seconds} s`);
process.exit(status);
