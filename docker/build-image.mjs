// Build image: every step that the Dockerfile runs, as a program that runs without Docker too.
//   sources ──▶ node docker/build-image.mjs INTO ──▶ INTO/ has what the image adds to its base
// Needs Debian, root, micromamba and Node with npm; fetches only from Debian, conda-forge and the npm registry.
import { cpSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { layOutPackage } from '../scripts/package-layout.mjs';
import { installPackages, runOrExit } from '../scripts/setup.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const HOME = 'opt/quantd';
const GCC = '/opt/gcc';

/** Debian's clang compiles for graphics cards, but its GCC is older than the one that the README asks for. */
function installCompilers() {
  const env = { ...process.env, DEBIAN_FRONTEND: 'noninteractive' };
  const packages = ['ca-certificates', 'clang-22'];
  runOrExit('apt-get', ['update', '-qq'], { env });
  runOrExit('apt-get', ['install', '-y', '-qq', '--no-install-recommends', ...packages], { env });
  runOrExit('micromamba', ['create', '-qy', '-p', GCC, '-c', 'conda-forge', 'gxx=16']);
  process.env.PATH = `${GCC}/bin:${process.env.PATH}`;
}

const [into] = process.argv.slice(2);
if (into === undefined) {
  console.error('usage: node docker/build-image.mjs INTO');
  process.exit(2);
}
installCompilers();
installPackages(false);
// Every instruction set: the image may run on a CPU other than that of its builder.
runOrExit(process.execPath, ['kernels/build.mjs', '--prebuilt']);
runOrExit(process.execPath, [
  'kernels/build.mjs',
  '--only-ptx',
  `--into=${join(into, HOME, 'build')}`,
]);
await layOutPackage(join(into, HOME));
cpSync(join(root, 'build/prebuilds'), join(into, HOME, 'prebuilds'), { recursive: true });
mkdirSync(join(into, 'usr/local/bin'), { recursive: true });
symlinkSync(`/${HOME}/cli/quantd`, join(into, 'usr/local/bin/quantd'));
