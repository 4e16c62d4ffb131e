/**
 * The long comparison of the quantizers with llama.cpp: at least 50 million weights per type,
 * without importance and with it.
 *
 *   node cluster-tests/oracle/quantizers-long.mjs [--write] [--isa=scalar] [--types=Q4_K,…]
 *       [--weights=50000000]
 *
 * Prints a table; --write also puts it into docs/internals/quantizers-result.md. Bundles quantizers-long.ts,
 * which is the comparison itself, because Node 20 does not read TypeScript.
 */

import { readFile } from 'node:fs/promises';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';

const at = (name) => fileURLToPath(new URL(name, import.meta.url));
/** Sources find the project's files from where they are, and not from where the bundle is. */
const ownPlaces = {
  name: 'own places',
  setup: ({ onLoad }) => {
    onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const place = JSON.stringify(pathToFileURL(path).href);
      const source = await readFile(path, 'utf8');
      return { loader: 'ts', contents: source.replaceAll('import.meta.url', place) };
    });
  },
};
const outfile = at('../../build/tests/quantizers-long.mjs');
await build({
  entryPoints: [at('quantizers-long.ts')],
  bundle: true,
  platform: 'node',
  format: 'esm',
  packages: 'external',
  logLevel: 'warning',
  plugins: [ownPlaces],
  outfile,
});
await import(pathToFileURL(outfile).href);
