// Set-up: packages, kernels and bundles, each only when it is needed.
//   node scripts/setup.mjs [--dev]      --dev also installs the packages and compiles the instruction sets that tests need
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { readSelfTests } from '../kernels/self-tests.mjs';
import { copyNativeParts, nativeParts, thisPlatform } from './native-parts.mjs';
import { readNotice } from './notice.mjs';
import { bundlePage } from './page.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const NODE_MIN = 26;

/** Runs a command in the project's directory; ends the process when it fails. */
export function runOrExit(command, args, options = {}) {
  const { status, error } = spawnSync(command, args, { cwd: root, stdio: 'inherit', ...options });
  if (status === 0) return;
  if (error) console.error(`${command}: ${error.message}`);
  process.exit(status ?? 3);
}

/** On Windows npm is a batch file, which only a shell can start, so this runs the script behind it. */
export function runNpm(args, options = {}) {
  if (process.platform !== 'win32') return runOrExit('npm', args, options);
  const script = [dirname(process.execPath), ...(process.env.PATH ?? '').split(delimiter)]
    .map((folder) => join(folder, 'node_modules/npm/bin/npm-cli.js'))
    .find(existsSync);
  if (script !== undefined) return runOrExit(process.execPath, [script, ...args], options);
  console.error('npm was not found: install Node from https://nodejs.org, which includes it');
  process.exit(3);
}

/** Seconds that `work` took, in one decimal. */
export async function timed(work) {
  const start = process.hrtime.bigint();
  await work();
  return (Number(process.hrtime.bigint() - start) / 1e9).toFixed(1);
}

function checkNode() {
  if (Number.parseInt(process.versions.node, 10) >= NODE_MIN) return;
  console.error(`quantd needs Node ${NODE_MIN} or newer; this is ${process.versions.node}`);
  process.exit(3);
}

/** Installs from the lock file, without any package's own scripts. */
export function installPackages(dev) {
  // npm packs no lock file: where quantd is a package itself, npm has installed the others with it.
  if (!existsSync(`${root}/package-lock.json`)) return;
  const { packages } = JSON.parse(readFileSync(`${root}/package-lock.json`, 'utf8'));
  // Another version of quantd itself needs no other packages.
  delete packages[''].version;
  const wanted = createHash('sha256').update(JSON.stringify(packages)).digest('hex');
  const stampPath = `${root}/node_modules/.quantd-installed.json`;
  const stamp = existsSync(stampPath) ? JSON.parse(readFileSync(stampPath, 'utf8')) : {};
  if (stamp.lock === wanted && (stamp.dev || !dev)) return;
  // What the tests need stays where it was installed once, by this or by `npm ci`.
  dev ||= stamp.dev === true || existsSync(`${root}/node_modules/vitest`);
  const scope = dev ? ['--include=dev'] : ['--omit=dev'];
  // The oracle package is for x86-64 Linux alone: elsewhere the tests that need it say so.
  // npm may check its platform even with --omit=dev.
  const foreign = process.platform !== 'linux' || process.arch !== 'x64';
  const force = foreign ? ['--force'] : [];
  console.log('installing packages from npm, up to a minute or two');
  runNpm([
    'ci',
    '--ignore-scripts',
    '--no-audit',
    '--no-fund',
    '--loglevel=error',
    ...scope,
    ...force,
  ]);
  writeFileSync(stampPath, JSON.stringify({ lock: wanted, dev }));
}

function gitSays(...args) {
  const { status, stdout } = spawnSync('git', args, { cwd: root, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : undefined;
}

/** `repository` of package.json, in any of npm's forms, as a web page. */
export function repositoryUrl(repository) {
  const url = (repository?.url ?? repository ?? '')
    .replace(/^(?:github:)?(?=[\w-]+\/[\w.-]+$)/, 'https://github.com/')
    .replace(/^(?:git\+)?(?:ssh:\/\/)?git@([^:/]+)[:/]/, 'https://$1/')
    .replace(/^git\+|\.git$/g, '');
  return /^https:\/\/[\w./~-]+$/.test(url) ? url : undefined;
}

/** What is built, as proto/build.ts tells it. */
export function buildOfCheckout() {
  const { version, repository } = JSON.parse(readFileSync(`${root}/package.json`, 'utf8'));
  const url = repositoryUrl(repository);
  // An unpacked archive may lie inside a repository of something else.
  if (gitSays('rev-parse', '--show-prefix') !== '') return { version, url };
  const commit = gitSays('describe', '--always', '--dirty', '--abbrev=7', '--exclude=*');
  return { version, commit, url };
}

// A daemon that runs while it is built anew may still load a part that it has not needed yet.
const OLD_CHUNK_MS_MIN = 24 * 60 * 60 * 1000;

function removeOldChunks(directory) {
  for (const name of readdirSync(directory)) {
    const file = `${directory}/${name}`;
    if (Date.now() - statSync(file).mtimeMs > OLD_CHUNK_MS_MIN) rmSync(file);
  }
}

/**
 * An `import` of node:http runs all its getters, which load undici and add 50 ms to every command. A `require` does not.
 * @type {import('esbuild').Plugin}
 */
const requiredHttp = {
  name: 'required-http',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^(node:)?http$/, namespace: 'file' }, () => ({
      path: 'http',
      namespace: 'required',
    }));
    onLoad({ filter: /./, namespace: 'required' }, () => ({
      contents: "module.exports = require('node:http');",
    }));
  },
};

/** Writes the program, with all packages in it, its texts and their licences to `into`. */
export async function bundle(
  into = `${root}/build`,
  { sourcemap = 'linked', platforms = [thisPlatform] } = {},
) {
  const { generateProto } = await import('./generate-proto.mjs');
  generateProto();
  const { build } = await import('esbuild');
  const page = await bundlePage(root);
  const common = {
    absWorkingDir: root,
    outdir: into,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    platform: 'node',
    target: 'node26',
    format: 'esm',
    sourcemap,
    metafile: true,
    logLevel: 'warning',
    plugins: [nativeParts, requiredHttp],
    define: {
      QUANTD_BUILD: JSON.stringify(buildOfCheckout()),
      QUANTD_PAGE: JSON.stringify(page.files),
      QUANTD_SELF_TESTS: JSON.stringify(readSelfTests()),
    },
    // Packages of the older module kind call `require` for what Node brings along.
    banner: {
      js: "import { createRequire as quantdRequire } from 'node:module'; const require = quantdRequire(import.meta.url);",
    },
  };
  const { metafile } = await build({
    ...common,
    entryPoints: { cli: 'cli/main.ts', daemon: 'daemon/main.ts', doctor: 'daemon/doctor/main.ts' },
    // What a command does not need it does not read: most of the daemon is the network.
    splitting: true,
    chunkNames: 'chunks/[name]-[hash]',
  });
  // By itself, since the code that finds the daemon beside it must not move into a shared chunk.
  await build({ ...common, entryPoints: { library: 'cli/library/index.ts' } });
  await build({ ...common, entryPoints: { supervisor: 'cli/service/supervisor.ts' } });
  await build({ ...common, entryPoints: { installer: 'cli/installer/main.ts' } });
  cpSync(`${root}/cli/library/api.d.ts`, `${into}/library.d.mts`);
  writeFileSync(
    `${into}/NOTICE`,
    readNotice(root, [...Object.keys(metafile.inputs), ...page.inputs]),
  );
  removeOldChunks(`${into}/chunks`);
  copyNativeParts(root, into, platforms);
  cpSync(`${root}/daemon/texts`, `${into}/texts`, { recursive: true });
}

/** Does what is missing and prints a line for each part. */
export async function setup({ dev = false, isas = dev ? 'native' : 'best' } = {}) {
  checkNode();
  const say = (part, seconds) => console.log(`setup  ${part.padEnd(10)} ${seconds} s`);
  say('packages', await timed(() => installPackages(dev)));
  const build = ['kernels/build.mjs', `--isa=${isas}`];
  if (dev && process.platform === 'linux') build.push('--emulator');
  say('kernels', await timed(() => runOrExit(process.execPath, build)));
  say('bundles', await timed(bundle));
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  await setup({ dev: process.argv.includes('--dev') });
}
