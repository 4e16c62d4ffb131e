// Page: bundles cli/page/ into the files that the daemon carries in itself and serves.
import { readFileSync } from 'node:fs';
import { extname, join } from 'node:path';

const TYPES = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
};

/** The files by name, as daemon/adapters/api/page-server.ts takes them, and the sources that are in them. */
export async function bundlePage(root) {
  const { build } = await import('esbuild');
  const { outputFiles, metafile } = await build({
    absWorkingDir: root,
    entryPoints: ['cli/page/page.tsx', 'cli/page/style.css'],
    outdir: '/',
    write: false,
    bundle: true,
    minify: true,
    format: 'esm',
    target: 'es2022',
    // Below a node_modules, where quantd may be built, esbuild reads no tsconfig.json.
    jsx: 'automatic',
    jsxImportSource: 'preact',
    // NOTICE has the licences.
    legalComments: 'none',
    metafile: true,
    logLevel: 'warning',
  });
  const read = (name) => [name, readFileSync(join(root, 'cli', 'page', name), 'utf8')];
  const made = outputFiles.map(({ path, text }) => [path.slice(1), text]);
  const files = [read('index.html'), read('icon.svg'), ...made].map(([name, text]) => {
    return [name, { type: TYPES[extname(name)], text }];
  });
  return { files: Object.fromEntries(files), inputs: Object.keys(metafile.inputs) };
}
