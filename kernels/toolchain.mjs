/**
 * Toolchain: which compiler, which sources, which flags.
 *
 *   environment + options ──▶ findCompiler, planObjects ──▶ Object[]  (read next: build.mjs)
 */

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import path from 'node:path';
import { findZig, ZIG_VERSION } from './zig.mjs';

export const kernelsDirectory = import.meta.dirname;
export const rootDirectory = path.dirname(kernelsDirectory);

const within = (folder, names) => names.map((name) => `${folder}/${name}`);

/** Compiled once per instruction set, each time into another namespace. */
const kernelSources = [
  ...within('math/quantize', [
    ...['f32-f16-bf16', 'q4_0-q5_0-q8_0-q6_k', 'affine', 'q3_k', 'iq4'],
    ...['q1_0-q2_0-tq1_0-tq2_0', 'mxfp4-nvfp4', 'iq/iq1', 'iq/iq2', 'iq/iq3'],
  ]),
  ...within('math/dequantize', ['dequantize', 'i-quants', 'k-quants']),
  'cpu/table',
  'lora/add-update',
];
/** These are also compiled once per instruction set, and use fused multiply-adds. */
const forwardSources = [
  ...within('math/forward', ['row-ops', 'activations', 'linear-attention']),
  ...within('cpu/forward', ['attention', 'decode', 'matmul', 'forward-table']),
  'cpu/backward/backward-ops',
  'math/refine/coordinate-descent',
];
/** The integer extensions compile only these again. */
const integerSources = ['cpu/forward/integer-matmul'];
/** Compiled once, for every CPU of the architecture. */
const commonSources = [
  ...within('contract', ['samples', 'self-test', 'forward-self-test', 'integer-self-test']),
  ...within('hash', ['sha256', 'sha256-openssl', 'crc32c']),
  ...within('blocks', ['request', 'codebooks', 'head-feedback', 'finish-gram']),
  ...within('layer', ['stored-rows', 'microscaled']),
  ...within('cpu', ['dispatch', 'job', 'refine', 'forward/forward-dispatch']),
  'math/refine/keep-grid',
  'lora/merge',
];
/** Only these know which sets were built, so adding a set recompiles nothing else. */
const dispatchSources = within('cpu', [
  'dispatch',
  'forward/forward-dispatch',
  'backward/backward-dispatch',
]);
/** The forward pass over a layer, for the addon and whatever measures it. */
const executorSources = [
  ...within('layer', ['mapped-file', 'layer']),
  ...within('cpu/executor', [
    ...['thread-team', 'weights', 'executor', 'linear'],
    ...['moe', 'compare-logits', 'gram', 'head-gram'],
  ]),
];
const backwardSources = within('cpu/backward', [
  'backward-dispatch',
  'matrices',
  'tuned-layer',
  'tuned-experts',
  'sequence-adjoints',
]);
const suiteSources = within('contract', ['suite', 'sample-layers']);
/** The host's side of a graphics card. gpu/modules.mjs has what runs on the card. */
const gpuSources = within('gpu', [
  ...['card', 'memory', 'weights', 'steps', 'attention', 'experts', 'sums', 'logits'],
  ...['refiner', 'descent', 'link/device', 'link/serve', 'link/nvidia-driver'],
]);
export const addonSources = [
  ...within('hash', ['piece-hash', 'read-ahead', 'file-checksum']),
  'transfer/packed-weights',
  ...executorSources,
  ...backwardSources,
  ...suiteSources,
  ...gpuSources,
  ...within('addon', ['thread-pool', 'addon']),
];
/** What differs between operating systems. */
const systemSources = {
  linux: ['system/posix'],
  darwin: ['system/posix'],
  win32: ['system/windows', 'system/windows-imports'],
};

/** The sources that replace functions of the C library in an addon; a `portable` one is for other machines. */
export function runtimeSources({ compiler, system, portable }) {
  if (compiler.name === 'zig' || system === 'win32') return ['system/fmaf'];
  return portable && system === 'linux' ? ['system/glibc-compat'] : [];
}

export const programs = {
  check: ['checks/check'],
  bench: ['checks/bench'],
  fuzz: ['checks/fuzz'],
  'check-forward': ['checks/check-forward'],
  'check-forward-ops': ['checks/check-forward-ops'],
  'check-executor': [...executorSources, ...suiteSources, 'checks/check-executor'],
  'check-backward': [...executorSources, ...backwardSources, 'checks/check-backward'],
};

// GCC 12 warns of its own headers: it fills registers that nobody reads.
const avx512Flags = [
  '-march=x86-64-v4',
  '-Wno-uninitialized',
  '-Wno-unknown-warning-option',
  '-Wno-maybe-uninitialized',
];
const avx2Flags = ['-mavx2', '-mfma', '-mf16c', '-mbmi', '-mbmi2'];
const avx2Macros = ['__AVX2__', '__FMA__', '__F16C__', '__BMI2__'];
const avx512Macros = ['F', 'BW', 'CD', 'DQ', 'VL'].map((part) => `__AVX512${part}__`);

/**
 * The instruction sets of each architecture with their flags, slowest first, and how a compiler
 * under -march=native says that this CPU has them. A set that `needs` another has `only` some sources,
 * and takes all else from that one.
 */
const architectures = {
  x86_64: {
    sets: {
      scalar: { flags: [], macros: [] },
      avx2: { flags: avx2Flags, macros: avx2Macros },
      avxvnni: {
        only: integerSources,
        needs: 'avx2',
        flags: [...avx2Flags, '-mavxvnni'],
        macros: [...avx2Macros, '__AVXVNNI__'],
      },
      avx512: {
        flags: avx512Flags,
        macros: avx512Macros,
      },
      avx512vnni: {
        only: integerSources,
        needs: 'avx512',
        flags: [...avx512Flags, '-mavx512vnni'],
        macros: [...avx512Macros, '__AVX512VNNI__'],
      },
      amxint8: {
        only: integerSources,
        needs: 'avx512',
        flags: [...avx512Flags, '-mamx-tile', '-mamx-int8'],
        macros: [...avx512Macros, '__AMX_TILE__', '__AMX_INT8__'],
      },
    },
    extra: { 'hash/sha256-x86': ['-msse4.1', '-msha'], 'hash/crc32c-x86': ['-msse4.2'] },
    fused: /\bvfn?m(add|sub)/,
  },
  aarch64: {
    sets: {
      scalar: { flags: [], macros: [] },
      neon: { flags: [], macros: [] },
      neondot: {
        only: integerSources,
        needs: 'neon',
        flags: ['-march=armv8.2-a+dotprod'],
        macros: ['__ARM_FEATURE_DOTPROD'],
      },
      neoni8mm: {
        only: integerSources,
        needs: 'neon',
        flags: ['-march=armv8.2-a+dotprod+i8mm'],
        macros: ['__ARM_FEATURE_DOTPROD', '__ARM_FEATURE_MATMUL_INT8'],
      },
    },
    extra: { 'hash/crc32c-arm': ['-march=armv8-a+crc'] },
    fused: /\bfn?m(la|ls|add|sub)\b/,
  },
};

/**
 * The sets that quantd never uses on a system. Only Linux is asked for AMX. macOS hides AVX-512 until a thread
 * has tried it, and no Mac has AVX-VNNI. On Apple's cores, I8MM multiplies no faster than the dot product.
 */
const unusedSets = { win32: /^amx/, darwin: /^(amx|avx512|avxvnni|neoni8mm)/ };

/**
 * The order and choice of instructions where they count; no byte depends on them. Sanitizers do
 * without: unrolled loops hold the same checks several times and take twice as long to compile.
 */
const tunings = { 'affine-avx512': ['-mtune=icelake-server', '-funroll-loops'] };

export const commonFlags = [
  '-std=c++23',
  ...['-iquote', kernelsDirectory],
  '-fPIC',
  // One rounding per written operation: without this GCC and Clang fuse a product with a sum,
  // even in intrinsics, and the bytes differ.
  '-ffp-contract=off',
  // sqrt becomes one instruction, and selects may be vectorized; no value changes.
  '-fno-math-errno',
  '-fno-trapping-math',
  '-fno-exceptions',
  '-fno-rtti',
  '-fvisibility=hidden',
  '-fstack-protector-strong',
  '-Wall',
  '-Wextra',
  // Outside CI, build.mjs takes this back: a later compiler may warn of other things.
  '-Werror',
];
const releaseFlags = ['-U_FORTIFY_SOURCE', '-D_FORTIFY_SOURCE=2'];
// Without debug information, of which clang makes a quarter of its time: undefined behaviour names
// its line all the same, a bad address its function.
const sanitizeFlags = [
  '-fsanitize=address,undefined',
  '-fno-sanitize-recover=all',
  '-fno-omit-frame-pointer',
];

// libFuzzer comes with clang alone; which also compiles under sanitizers several times as fast.
const clangs = ['clang++-22', 'clang++'];

/**
 * The first of $CXX, g++, clang++ that runs, or of the clangs alone if `clang`; undefined when none
 * does. On Windows it is zig or the clang of llvm-mingw, because GCC misaligns AVX registers on the stack there.
 */
export function findCompiler(environment, { clang = false } = {}) {
  const isWindows = process.platform === 'win32';
  const zig = isWindows && !environment.CXX ? findZig(environment, 'win32-x64') : undefined;
  if (zig !== undefined) return zig;
  const candidates = clang ? clangs : ['g++', 'clang++'];
  const wanted = environment.CXX ? [environment.CXX] : candidates;
  for (const command of wanted) {
    const asked = spawnSync(command, ['--version'], { encoding: 'utf8' });
    if (asked.status !== 0 || (isWindows && !asked.stdout.includes('-windows-gnu'))) continue;
    return {
      name: command,
      command,
      version: asked.stdout.trim(),
      nativeArgs: ['-march=native'],
      compileArgs: (flags) => flags,
      linkArgs: (objects, options) => [...objects, ...linkFlags(options)],
    };
  }
  return undefined;
}

const installers = {
  debian: 'apt-get install g++',
  fedora: 'dnf install gcc-c++',
  suse: 'zypper install gcc-c++',
  arch: 'pacman -S gcc',
  alpine: 'apk add g++',
};

/** What the user types to get a C++ compiler. */
export function compilerCommand(release = readRelease()) {
  if (process.platform === 'win32') return `winget install zig.zig --version ${ZIG_VERSION}`;
  if (process.platform === 'darwin') return 'xcode-select --install';
  const [, names = ''] = /^ID=(.*)$/m.exec(release) ?? [];
  const [, like = ''] = /^ID_LIKE=(.*)$/m.exec(release) ?? [];
  const known = `${names} ${like}`
    .match(/[\w-]+/g)
    ?.find((name) => Object.hasOwn(installers, name));
  if (known === undefined) return 'install GCC or clang with C++ by your package manager';
  return `${process.getuid() === 0 ? '' : 'sudo '}${installers[known]}`;
}

function readRelease() {
  try {
    return readFileSync('/etc/os-release', 'utf8');
  } catch {
    return '';
  }
}

/** The architecture a compiler should make code for: x86_64 or aarch64. */
export function architectureOf(target = process.arch) {
  const name = { x64: 'x86_64', arm64: 'aarch64' }[target] ?? target;
  if (!Object.hasOwn(architectures, name)) {
    throw new Error(`there are kernels for x86_64 and aarch64, not for ${name}`);
  }
  return name;
}

/**
 * Resolves a list of instruction sets, which may contain `all`, `native` (those that this CPU supports) and `best`
 * (the fastest of those). Each set comes with the extensions of it that this CPU supports.
 */
export function chooseSets(wanted, { system, architecture }, detected) {
  const { sets } = architectures[architecture];
  const all = Object.keys(sets).filter((name) => !unusedSets[system]?.test(name));
  const native = detected.filter((name) => all.includes(name));
  const groups = { all, native, best: quantizingSets(native, architecture).slice(-1) };
  const named = wanted.flatMap((name) => groups[name] ?? name);
  const unknown = named.find((name) => !all.includes(name));
  if (unknown !== undefined) throw new Error(`--isa knows ${all.join(', ')}, not ${unknown}`);
  const bases = named.map((name) => sets[name].needs ?? name);
  const extensions = native.filter((name) => bases.includes(sets[name].needs));
  return all.filter((name) => [...named, ...bases, ...extensions].includes(name));
}

/** The instruction sets that this CPU supports, slowest first. */
export function detectSets(architecture, compiler) {
  const { sets } = architectures[architecture];
  const names = Object.keys(sets);
  const asked = spawnSync(
    compiler.command,
    [...compiler.nativeArgs, '-dM', '-E', '-x', 'c++', '-'],
    {
      encoding: 'utf8',
      input: '',
    },
  );
  const defined = asked.status === 0 ? asked.stdout : '';
  return names.filter((name) => sets[name].macros.every((macro) => defined.includes(` ${macro} `)));
}

/** Those of `sets` that quantize. */
export function quantizingSets(sets, architecture) {
  return sets.filter((set) => !architectures[architecture].sets[set].only);
}

/** The pattern of an instruction that multiplies and adds with one rounding. */
export function fusedPattern(architecture) {
  return architectures[architecture].fused;
}

// Where quantd is a package itself, npm may have put them beside it.
const packageFile = (name) => createRequire(import.meta.url).resolve(`${name}/package.json`);
const packageVersion = (name) => JSON.parse(readFileSync(packageFile(name), 'utf8')).version;

function addonFlags() {
  return [
    '-DNAPI_VERSION=8',
    '-DBUILDING_NODE_EXTENSION',
    '-DNAPI_DISABLE_CPP_EXCEPTIONS',
    // A terminating worker runs no JavaScript: settling a promise then fails, which is no bug.
    '-DNODE_API_SWALLOW_UNTHROWABLE_EXCEPTIONS',
    '-isystem',
    path.join(path.dirname(packageFile('node-api-headers')), 'include'),
    '-isystem',
    path.dirname(packageFile('node-addon-api')),
  ];
}

/** What the addon's objects depend on besides sources and flags. */
export function packageVersions() {
  return ['node-api-headers', 'node-addon-api'].map((name) => `${name} ${packageVersion(name)}`);
}

/**
 * Every object of a program or of the addon: {name, source, flags}, and `fuses` where DET-1.md
 * wants products and sums with one rounding. `parts` are sources besides the common ones.
 */
export function planObjects({ system, architecture, sets, parts, sanitize, fuzz }) {
  const { sets: known, extra } = architectures[architecture];
  const checked = [...sanitizeFlags, ...(fuzz ? ['-fsanitize=fuzzer-no-link'] : [])];
  const base = [...commonFlags, ...(sanitize ? checked : releaseFlags)];
  // Under sanitizers more takes minutes to compile and finds nothing more.
  const level = sanitize ? '-O1' : '-O3';
  // With both sanitizers clang takes over a minute for the widest tiles; the narrower ones, of the same
  // source, keep both.
  const unchecked = (source, set) =>
    sanitize && source === 'cpu/forward/matmul' && set === 'avx512'
      ? ['-fno-sanitize=undefined']
      : [];
  const compiledFor = (set) => (source) => ({
    name: `${path.basename(source)}-${set}`,
    source,
    fuses: !kernelSources.includes(source),
    flags: [
      ...[...base, level, `-DQUANTD_ISA=${set}`, ...known[set].flags],
      ...unchecked(source, set),
      ...((!sanitize && tunings[`${path.basename(source)}-${set}`]) || []),
    ],
  });
  const everything = [...integerSources, ...kernelSources, ...forwardSources];
  const kernels = sets.flatMap((set) => (known[set].only ?? everything).map(compiledFor(set)));
  const have = sets.map((set) => `-DQUANTD_HAVE_${set.toUpperCase()}`);
  const plain = [...commonSources, ...systemSources[system], ...parts].map((source) => ({
    name: `${source.startsWith('gpu/') ? 'gpu-' : ''}${path.basename(source)}`,
    source,
    flags: [
      ...base,
      // That code only describes work, and compiles in two thirds of the time so.
      source.startsWith('gpu/') ? '-O1' : '-O2',
      ...(dispatchSources.includes(source) ? have : []),
      ...(source === 'addon/addon' ? addonFlags() : []),
    ],
  }));
  const special = Object.entries(extra).map(([source, flags]) => ({
    name: path.basename(source),
    source,
    flags: [...base, '-O3', ...flags],
  }));
  // The small objects come last, so that all cores finish at about the same time.
  return [...kernels, ...plain.reverse(), ...special];
}

/** Below `directory`, by the names that prebuildify gives: prebuilds/linux-x64/quantd.node. */
export function prebuiltFile(directory, { system, architecture }) {
  const arch = { x86_64: 'x64', aarch64: 'arm64' }[architecture];
  return path.join(directory, 'prebuilds', `${system}-${arch}`, 'quantd.node');
}

// The C++ library of the system that builds it may be newer than that of the one that loads it.
const portableFlags = ['-s', '-static-libstdc++', '-Wl,--exclude-libs,ALL,--gc-sections'];

/** How to link a program, or the addon, which Node loads; a `portable` one also runs on other systems. */
function linkFlags({ shared, portable, sanitize, cross, fuzzer }) {
  const flags = [...(sanitize ? sanitizeFlags : []), ...(fuzzer ? ['-fsanitize=fuzzer'] : [])];
  if (process.platform === 'win32') return ['-shared', '-static'];
  if (process.platform === 'darwin') {
    return [...flags, ...(shared ? ['-bundle', '-undefined', 'dynamic_lookup'] : [])];
  }
  const hardening = ['-Wl,-z,relro,-z,now', '-Wl,-z,noexecstack', '-pthread'];
  if (shared) return [...flags, ...hardening, '-shared', ...(portable ? portableFlags : [])];
  // A cross-compiled program runs in an emulator that has no libraries of the target.
  return [...flags, ...hardening, ...(cross ? ['-static'] : [])];
}
