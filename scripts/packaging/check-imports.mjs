// @ts-check
// Checks that the system or Node provides every symbol that prebuilt kernels import. Needs LLVM's tools.
//   node scripts/packaging/check-imports.mjs [PREBUILDS]      by default those of the last `npm run package`
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import headers from 'node-api-headers';
import { provide } from '../debian-packages.mjs';

const { js_native_api_symbols, node_api_symbols } = headers.symbols.v8;
const NODE_SYMBOLS = new Set([
  ...js_native_api_symbols,
  ...node_api_symbols,
  'uv_get_osfhandle',
  'uv_translate_sys_error',
]);
// Node 26 needs the same.
const GLIBC_MINOR_MAX = 28;

/** @param {string} tool @param {string[]} args */
const run = (tool, ...args) => execFileSync(tool, args, { encoding: 'utf8' });
/** The first group of each match. @param {string} text @param {RegExp} pattern */
const findAll = (text, pattern) => [...text.matchAll(pattern)].map(([, name = '']) => name);

/** @param {string} symbol */
function isInOldSystem(symbol) {
  const [, minor] = /@GLIBC_2\.(\d+)/.exec(symbol) ?? [];
  return Number(minor) <= GLIBC_MINOR_MAX || /@GCC_[34]\./.test(symbol);
}

/**
 * The libraries that each system has, and the symbols that the linker did not find in them.
 * @type {Record<string, { libraries: RegExp, listUnbound: (addon: string) => string[] }>}
 */
const systems = {
  linux: {
    libraries: /^(lib(c|m|dl|pthread|gcc_s)|ld-linux-[\w-]+)\.so\.\d$/,
    // A weak symbol may be missing, but its version must exist.
    listUnbound: (addon) =>
      findAll(run('llvm-nm', '-D', '-u', addon), / (?:U|w(?= \S+@)) (\S+)/g).filter(
        (name) => !isInOldSystem(name),
      ),
  },
  darwin: {
    libraries: /^\/usr\/lib\/libSystem\.B\.dylib$/,
    listUnbound: (addon) =>
      findAll(run('llvm-nm', '-m', '-u', addon), /external _?(\S+)(?!\S| \(from libSystem\))/g),
  },
  win32: {
    libraries: /^(kernel32|advapi32|ntdll|api-ms-win-(crt|core)-[\w-]+)\.dll$/i,
    // kernels/system/windows-imports.cpp looks these up by name.
    listUnbound: (addon) =>
      findAll(readFileSync(addon, 'latin1'), /\0((?:napi|uv)_(?!register_module)\w+)(?=\0)/g),
  },
};

/** @param {string} addon */
function listLibraries(addon) {
  const names = findAll(run('llvm-readobj', '--needed-libs', addon), /^ {2}(\S+)$/gm);
  // A Mach-O library lists itself too.
  return names.filter((name) => !name.endsWith('quantd.node'));
}

if (!provide(['llvm-nm', 'llvm-readobj'], ['llvm'])) process.exit(3);
const prebuilds = process.argv[2] ?? join(import.meta.dirname, '../../build/package/prebuilds');
for (const platform of readdirSync(prebuilds)) {
  const addon = join(prebuilds, platform, 'quantd.node');
  const system = systems[platform.replace(/-.*/, '')];
  const libraries = listLibraries(addon);
  const unbound = system.listUnbound(addon);
  if (libraries.length === 0 || unbound.length === 0)
    throw new Error(`cannot read the imports of ${addon}`);
  const missing = [
    ...libraries.filter((name) => !system.libraries.test(name)),
    ...unbound.filter((name) => !NODE_SYMBOLS.has(name)),
  ];
  if (missing.length > 0) {
    console.error(
      `${platform}: neither Node nor the oldest supported system has ${missing.join(', ')}`,
    );
    process.exitCode = 1;
  } else {
    console.log(
      `${platform}: imports ${new Set(unbound).size} symbols from Node, the rest from the system`,
    );
  }
}
