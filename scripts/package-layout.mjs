// Package layout: the folder that users have as quantd, whatever way they install it.
//   bundles, kernels/ with the headers that they need ──▶ layOutPackage ──▶ a package for npm
// Prebuilt kernels are added by whoever has some: where none run, the first command builds them (cli/client/kernels.ts).
import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildOfCheckout, bundle } from './setup.mjs';

const root = fileURLToPath(new URL('..', import.meta.url));
const HEADERS = {
  'node-addon-api': ['package.json', 'LICENSE.md', 'napi.h', 'napi-inl.h', 'napi-inl.deprecated.h'],
  'node-api-headers': ['package.json', 'LICENSE', 'include'],
};
const DESCRIPTION = [
  ...['name', 'version', 'description', 'license', 'type', 'engines', 'os', 'cpu', 'bin'],
  ...['types', 'exports'],
];
const SOURCES = /\.(cpp|h|inc|mjs)$|initializer_list$/;
const FOR_DEVELOPERS = /^checks[\\/]|read-grids|emulator[\\/]driver/;

/** @param platforms for which it has the native parts of other packages */
export async function layOutPackage(into, platforms) {
  const copy = (file) => {
    mkdirSync(dirname(join(into, file)), { recursive: true });
    cpSync(join(root, file), join(into, file), { recursive: true });
  };
  await bundle(join(into, 'build'), { sourcemap: false, platforms });
  renameSync(join(into, 'build', 'NOTICE'), join(into, 'NOTICE'));
  for (const file of ['LICENSE', 'README.md', 'SECURITY.md', 'docs', 'cli/quantd']) copy(file);
  for (const script of ['install.sh', 'install.ps1']) copy(`cli/installer/${script}`);
  for (const name of readdirSync(join(root, 'kernels'), { recursive: true })) {
    if (SOURCES.test(name) && !FOR_DEVELOPERS.test(name)) copy(`kernels/${name}`);
  }
  for (const [name, files] of Object.entries(HEADERS)) {
    for (const file of files) copy(`node_modules/${name}/${file}`);
  }
  writeFileSync(join(into, 'package.json'), `${JSON.stringify(describePackage(), null, 2)}\n`);
}

/** `build` tells a package from a checkout, and one package from another of the same version. */
function describePackage() {
  const checkout = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const headers = Object.keys(HEADERS);
  return {
    ...Object.fromEntries(DESCRIPTION.map((key) => [key, checkout[key]])),
    dependencies: Object.fromEntries(
      headers.map((header) => [header, checkout.dependencies[header]]),
    ),
    bundleDependencies: headers,
    build: buildOfCheckout(),
  };
}
