// Lists the test files, and finds out which have long tests and which need the build.
//   npm test, test:long, test:quick ──▶ testFiles ──▶ the files that vitest is given
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = fileURLToPath(new URL('../..', import.meta.url));
const FOLDERS = ['proto', 'cli', 'daemon', 'cluster-tests'];
// This module names the files of the build, so a test that imports it needs them.
const BUILT = 'cluster-tests/support/built.ts';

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

/** The file and the source files that it imports, directly or not. Type imports do not count. */
function listImports(file) {
  const files = new Set([file]);
  for (const path of files) {
    const imports = read(path).matchAll(
      /^(?:import|export) (?!type\b)(?:[\w\s{},*]+ from )?'(\.[^']+)'/gm,
    );
    for (const [, target] of imports) {
      const imported = join(dirname(path), target);
      if (!imported.startsWith('build/proto/')) files.add(imported);
    }
  }
  return [...files];
}

export const needsBuild = (file) => listImports(file).includes(BUILT);
