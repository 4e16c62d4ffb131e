// Test files: which there are, which hold long tests, and which need the build.
//   npm test, test:long, test:quick ──▶ testFiles ──▶ the files that vitest is given
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('..', import.meta.url));
const vitest = join(root, 'node_modules', 'vitest', 'vitest.mjs');
const FOLDERS = ['proto', 'cli', 'daemon', 'cluster-tests'];
// What names the files of the build; who imports it needs them.
const BUILT = join(root, 'cluster-tests', 'support', 'built.ts');

const read = (file) => readFileSync(join(root, file), 'utf8');

/** Every test file, from the root. */
export function testFiles() {
  return FOLDERS.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true })
      .filter((name) => name.endsWith('.test.ts'))
      .map((name) => join(folder, name)),
  );
}

/** Whether every test of the file is long: vitest would read it for nothing. */
export const isLong = (file) => /^(\/\*\*| \*) @module-tag long\b/m.test(read(file));

/** Whether some test of the file is long. */
export const hasLong = (file) => isLong(file) || /\btags: .*'long'/.test(read(file));

/** Whether the file needs the build, by what it imports and what that imports. */
export function needsBuild(file) {
  const seen = new Set();
  const reachesBuilt = (path) => {
    if (path === BUILT) return true;
    if (seen.has(path) || !existsSync(path)) return false;
    seen.add(path);
    const imports = readFileSync(path, 'utf8').matchAll(
      /^(?:import|export|\}) (?!type\b).*from '(\.[^']+)'/gm,
    );
    return [...imports].some(([, target]) => reachesBuilt(join(dirname(path), target)));
  };
  return reachesBuilt(join(root, file));
}

/** Runs those tests of the files that `tags` chooses; the exit code. */
export function runVitest(files, tags, args = []) {
  if (!existsSync(vitest)) {
    console.error('packages are missing; install them: npm ci');
    return 3;
  }
  const reporters = ['--reporter=default', '--reporter=./scripts/test-report.mjs'];
  const argv = [vitest, 'run', ...reporters, `--tags-filter=${tags}`, ...args, ...files];
  // What a package printed on standard error of every test hides the failures.
  const env = { ...process.env, npm_config_loglevel: 'error' };
  return spawnSync(process.execPath, argv, { cwd: root, stdio: 'inherit', env }).status ?? 1;
}
