// Load: TypeScript of the project for scripts. It is bundled first, since Node 20 cannot read it.
import { basename, join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { build } from 'esbuild';
import { generateProto } from './generate-proto.mjs';

export const root = fileURLToPath(new URL('..', import.meta.url));

/** The exports of a file below cluster-tests/. */
export async function load(file) {
  generateProto();
  const outfile = join(root, 'build/tests', `${basename(file, '.ts')}.mjs`);
  await build({
    entryPoints: [join(root, 'cluster-tests', file)],
    bundle: true,
    platform: 'node',
    format: 'esm',
    packages: 'external',
    sourcemap: 'inline',
    logLevel: 'warning',
    outfile,
  });
  return import(pathToFileURL(outfile).href);
}
