// Quick tests: those of some folders or files, in seconds and without a build.
//   npm run test:quick -- daemon/core/gguf [-t NAME]     without a folder: all that need no build
// Where there is a build, tests that need it run too, and it is brought up to date for them.
import { existsSync, statSync } from 'node:fs';
import { join, normalize } from 'node:path';
import { fileURLToPath } from 'node:url';
import { setup } from './setup.mjs';
import { runTests } from './testing/run-tests.mjs';
import { isLong, needsBuild, testFiles } from './testing/test-files.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const args = process.argv.slice(2);
const optionsAt = args.findIndex((word) => word.startsWith('-'));
const options = optionsAt === -1 ? [] : args.splice(optionsAt);

/** Whether `file` is what a word names: a folder, a file, or a part of paths. */
function isNamed(file, word) {
  const path = normalize(word).replace(/\/$/, '');
  const isFolder = existsSync(join(root, path)) && statSync(join(root, path)).isDirectory();
  return isFolder ? path === '.' || file.startsWith(`${path}/`) : file.includes(path);
}

const named = testFiles().filter((file) => args.some((word) => isNamed(file, word)));
const files = args.length === 0 ? testFiles().filter((file) => !needsBuild(file)) : named;
if (files.length === 0) {
  console.error(`test:quick: no test file is below ${args.join(' or ')}`);
  process.exit(2);
}
const needing = files.filter((file) => !isLong(file) && needsBuild(file));
const stampPath = join(root, 'build', 'kernels', 'quantd.json');
const isBuilt = existsSync(stampPath);
if (needing.length > 0 && isBuilt) await setup({ isas: 'native' });
/** Why the file is not run, and what would run it. */
function whyNot(file) {
  if (isLong(file)) return 'it is long (npx vitest run FILE)';
  return needing.includes(file) && !isBuilt ? 'it needs the build (npm run setup)' : undefined;
}
for (const file of files.filter(whyNot)) console.log(`left out, ${whyNot(file)}: ${file}`);
const running = files.filter((file) => !whyNot(file));
const { hasPassed } = await runTests(running, '!long', { lanes: [options] });
process.exitCode = hasPassed ? 0 : 1;
