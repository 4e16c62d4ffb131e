// @ts-check
// Lists the modules of kernels for a graphics card, and says how to compile them to PTX, or for the emulated card.
import { spawnSync } from 'node:child_process';
import path from 'node:path';
import { commonFlags, kernelsDirectory } from '../toolchain.mjs';

/** @typedef {{ name: string, source: string, flags: string[] }} PlannedObject */

const CLANG_MAJOR_MIN = 21;
export const CLANG_ADVICE = `install clang ${CLANG_MAJOR_MIN} or newer (on Debian: apt-get install clang-22; on Windows: winget install LLVM.LLVM)`;

const LAYER_MODULES = ['tokens', 'sequences', 'floats', 'statistics', 'rows'];
const MATMUL_MODULES = ['integers', 'refining'];

/** The formats that can be refined, by the source of their quantizer. */
const QUANTIZERS = {
  'math/quantize/q4_0-q5_0-q8_0-q6_k': ['Q4_0', 'Q5_0', 'Q6_K'],
  'math/quantize/affine': ['Q4_1', 'Q5_1', 'Q2_K', 'Q4_K', 'Q5_K'],
  'math/quantize/q3_k': ['Q3_K'],
  'math/quantize/iq4': ['IQ4_NL', 'IQ4_XS'],
  'math/quantize/iq/iq2': ['IQ2_XXS', 'IQ2_XS', 'IQ2_S'],
  'math/quantize/iq/iq3': ['IQ3_XXS', 'IQ3_S'],
};

const deviceFlags = [
  ...commonFlags.filter((flag) => flag !== '-fstack-protector-strong'),
  '-DQUANTD_ISA=scalar',
  '-DQUANTD_DEVICE',
  // A module includes whole files of the math, and uses a few of their functions.
  '-Wno-unused-function',
];

const ptxFlags = [
  ...deviceFlags.filter((flag) => flag !== '-fPIC'),
  // A driver compiles this for the RTX 30 series, and for every later card.
  ...['--target=nvptx64-nvidia-cuda', '-march=sm_80', '--cuda-feature=+ptx70', '-S', '-O3'],
  ...['-ffreestanding', '-nostdlibinc', '-isystem', path.join(kernelsDirectory, 'gpu/device/std')],
  '-Wno-undefined-internal',
  '-Wno-unused-command-line-argument',
  // Calls are slow on a card, and would keep arrays from becoming registers.
  ...['-mllvm', '-inline-threshold=1000000'],
];

// With little optimization, GCC cannot see that the IQ quantizers fill their arrays.
const emulatorFlags = [
  '-DQUANTD_EMULATED',
  '-Wno-unknown-warning-option',
  '-Wno-maybe-uninitialized',
];

/**
 * The first of $QUANTD_CLANG, or of the usual names, that can make the PTX; undefined if none can.
 * @param {NodeJS.ProcessEnv} environment
 */
export function findPtxCompiler({ QUANTD_CLANG }) {
  const usual = ['clang++-22', 'clang++-23', 'clang++-21', 'clang++'];
  for (const command of QUANTD_CLANG ? [QUANTD_CLANG] : usual) {
    /** @param {string} option */
    const ask = (option) => spawnSync(command, [option], { encoding: 'utf8' }).stdout ?? '';
    const version = ask('--version').trim();
    const isRecent = Number(/clang version (\d+)/.exec(version)?.[1]) >= CLANG_MAJOR_MIN;
    if (!isRecent || !ask('--print-targets').includes('nvptx64')) continue;
    return {
      name: command,
      command,
      version,
      compileArgs: (/** @type {string[]} */ flags) => flags,
    };
  }
  return undefined;
}

/** Each becomes NAME.ptx. @returns {PlannedObject[]} */
export function planPtxModules() {
  /** @param {string} name @param {string} file @param {string[]} macros */
  const module = (name, file, macros = []) => ({
    name,
    source: `gpu/device/${file}`,
    flags: [...ptxFlags, ...macros],
  });
  const ofFormats = Object.entries(QUANTIZERS).flatMap(([quantizer, formats]) =>
    formats.flatMap((format) => [
      module(`descend-${format}`, 'descend', [`-DQUANTD_FORMAT=k${format}`]),
      {
        ...module(`quantize-${format}`, 'quantize', [
          `-DQUANTD_FORMAT=k${format}`,
          `-DQUANTD_QUANTIZER="${quantizer}.cpp"`,
        ]),
        includes: [quantizer],
      },
    ]),
  );
  return [...ofFormats, ...[...MATMUL_MODULES, ...LAYER_MODULES].map((name) => module(name, name))];
}

/**
 * The libraries of the emulated card, which runs only on the machine that builds it. All formats share one.
 * @returns {{ name: string, objects: PlannedObject[] }[]}
 */
export function planEmulator() {
  const fma = process.arch === 'x64' ? ['-mfma'] : [];
  /** @param {string} name @param {string[]} sources @param {string[]} flags */
  const library = (name, sources, flags) => ({
    name,
    objects: sources.map((source) => ({
      name: `emulated-${path.basename(source)}`,
      source,
      flags: [...deviceFlags, ...emulatorFlags, ...flags],
    })),
  });
  return [
    ...MATMUL_MODULES.map((name) =>
      library(name, [`gpu/device/${name}`], ['-O2', '-march=native']),
    ),
    library('quantize', ['gpu/device/quantize', ...Object.keys(QUANTIZERS)], ['-O1']),
    ...[...LAYER_MODULES, 'descend'].map((name) =>
      library(name, [`gpu/device/${name}`], ['-O2', ...fma]),
    ),
    library('driver', ['gpu/emulator/driver'], ['-O1']),
  ];
}

/** The library that stands for a module on the emulated card. @param {string} module */
export const emulatedLibrary = (module) => `${module.split('-')[0]}.so`;
