/**
 * Builds the native kernels with nothing but a C++ compiler: no gyp, no make, no headers to fetch.
 *
 *   kernels/*.cpp ──▶ build/kernels/objects ──▶ build/kernels/quantd.node, tested, then renamed
 *
 *   node kernels/build.mjs                  the addon, for the best instruction set of this CPU, the one
 *                                           in QUANTD_ISA, and those that the addon already has
 *     --isa=native|all|avx2,avx512          these sets instead of the best; native: all of this CPU
 *     --check  --bench                      also build/kernels/check, build/kernels/bench, and
 *                                           the same of the forward pass, check-forward …
 *     --sanitize                            only check-sanitize, … (ASan and UBSan)
 *     --fuzz                                the same, and build/kernels/fuzz; with clang
 *     --target=aarch64                      only programs, with $CXX as the cross compiler
 *     --prebuilt                            only build/prebuilds/PLATFORM-ARCH/quantd.node, every set,
 *                                           for other machines; with --target too, then not tested
 *     --zig=PLATFORM-ARCH                   the same for that platform, with $ZIG as the cross compiler
 *     --ptx                                 also the kernels of graphics cards, in ptx/ beside the addon; with
 *                                           NVIDIA's driver and a recent clang, that is the default
 *     --only-ptx                            nothing but those, in ptx/
 *     --emulator                            also build/kernels/emulator, a card for tests
 *     --into=DIR                            instead of build/kernels; for a prebuilt addon, instead of build
 *     --cache=DIR                           keeps the objects there, for several checkouts, and deletes none
 *
 * Read next: toolchain.mjs.
 */

import { spawn, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { hasNvidiaDriver } from './gpu/find-driver.mjs';
import * as gpu from './gpu/modules.mjs';
import { findFault } from './self-test.mjs';
import * as toolchain from './toolchain.mjs';
import { findZig } from './zig.mjs';

const { kernelsDirectory, rootDirectory } = toolchain;
const { values: options } = parseArgs({
  options: {
    isa: { type: 'string' },
    target: { type: 'string' },
    check: { type: 'boolean', default: false },
    bench: { type: 'boolean', default: false },
    prebuilt: { type: 'boolean', default: false },
    sanitize: { type: 'boolean', default: false },
    fuzz: { type: 'boolean', default: false },
    ptx: { type: 'boolean', default: false },
    'only-ptx': { type: 'boolean', default: false },
    emulator: { type: 'boolean', default: false },
    zig: { type: 'string' },
    into: { type: 'string' },
    cache: { type: 'string' },
  },
});
const isPrebuilt = options.prebuilt || options.zig !== undefined;
const isForOthers = isPrebuilt || options['only-ptx'];
const outDirectory =
  options.into === undefined || isForOthers
    ? path.join(rootDirectory, 'build', 'kernels')
    : options.into;
const objectsDirectory = options.cache ?? path.join(outDirectory, 'objects');
const addonFile = path.join(outDirectory, 'quantd.node');
const stampFile = path.join(outDirectory, 'quantd.json');
const isCi = process.env.CI === 'true';
// Marks objects of which some were compiled with warnings.
const warnedFile = path.join(objectsDirectory, 'warned');
const EXIT_ENVIRONMENT = 3;
// A pipe, such as the one to the first quantd command, gets a line this often.
const PROGRESS_MS = 10_000;
// A first guess of the CPU seconds per object, on a slow machine.
const SECONDS_EACH = { '-O3': 5, '-O2': 1.5 };

/** A failure that the user can fix. */
class BuildError extends Error {
  exit = 1;
  constructor(message, exit = 1) {
    super(message);
    this.exit = exit;
  }
}

const hashParts = (...parts) => {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(`${part.length}:`).update(part);
  return hash.digest('hex');
};
const readKernelFile = (name) => readFileSync(path.join(kernelsDirectory, name));

/** One digest over a source and all that it includes of this folder, under any condition. */
function digestSource({ source, includes = [] }) {
  const names = new Set([source, ...includes].map((name) => `${name}.cpp`));
  for (const name of names) {
    const includes = String(readKernelFile(name)).matchAll(/^\s*#\s*include\s*"([^"]+)"/gm);
    for (const [, included] of includes) names.add(included);
  }
  return hashParts(...[...names].flatMap((name) => [name, readKernelFile(name)]));
}

/** Resolves with whether the command has written any diagnostics. */
function run(command, args) {
  return new Promise((resolve, reject) => {
    const child = spawn(command, args, { stdio: ['ignore', 'inherit', 'pipe'] });
    let hasWarned = false;
    child.stderr.on('data', (text) => {
      hasWarned = true;
      process.stderr.write(text);
    });
    child.on('error', reject);
    child.on('close', (code, signal) =>
      code === 0
        ? resolve(hasWarned)
        : reject(new BuildError(`${path.basename(command)} ended with ${code ?? signal}`)),
    );
  });
}

/** CI must fail on a warning, also on one that an earlier build outside CI has let pass. */
function forgetWarnedObjects() {
  if (!isCi || !existsSync(warnedFile)) return;
  for (const made of [stampFile, path.join(outDirectory, 'emulator'), objectsDirectory])
    rmSync(made, { recursive: true, force: true });
}

/** Runs `work` on every item, as many at a time as there are cores. */
async function inParallel(items, work) {
  const waiting = [...items];
  const lane = async () => {
    for (let item = waiting.shift(); item !== undefined; item = waiting.shift()) await work(item);
  };
  await Promise.all(Array.from({ length: os.availableParallelism() }, lane));
}

/** Gives each object a file whose name holds the digest of all it is made from. */
function nameObjects(objects, { compiler, architecture, sanitize, fuzz, folder }) {
  const shared = [compiler.name, compiler.version];
  const versions = toolchain.packageVersions().join();
  return objects.map((object) => {
    // Include paths differ between machines, so the package versions stand in for them.
    const flags = compiler
      .compileArgs(object.flags)
      .filter((flag) => !path.isAbsolute(flag))
      .join(' ');
    const digest = hashParts(...shared, versions, flags, digestSource(object)).slice(0, 16);
    const checked = fuzz ? '-fuzz' : '-sanitize';
    const kind = folder ?? options.zig ?? `${architecture}${sanitize ? checked : ''}`;
    return {
      ...object,
      digest,
      file: path.join(objectsDirectory, kind, `${object.name}-${digest}.o`),
    };
  });
}

const filesIn = (directory) => {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (error.code === 'ENOENT') return [];
    throw error;
  }
};

const timeText = (seconds) =>
  seconds < 90
    ? `${Math.max(1, Math.ceil(seconds / 10))}0 seconds`
    : `${Math.round(seconds / 60)} minutes`;

/** Prints an estimate, and then the progress. @returns a callback for each finished object */
function showProgress(objects) {
  const { stdout } = process;
  const estimateSeconds = ({ flags }) => SECONDS_EACH[flags.includes('-O3') ? '-O3' : '-O2'];
  const total = objects.reduce((sum, object) => sum + estimateSeconds(object), 0);
  const guess = total / Math.min(objects.length, os.availableParallelism());
  stdout.write(`compiling the kernels, up to ${timeText(guess)} on an idle machine\n`);
  const started = performance.now();
  let [made, done, reported] = [0, 0, started];
  return (object) => {
    made += 1;
    done += estimateSeconds(object);
    const left = (((performance.now() - started) / 1000) * (total - done)) / done;
    // The first few objects say little about the rest.
    const estimate = done < total / 5 ? '' : ` · ${timeText(left)} left`;
    const line = `compiled ${made} of ${objects.length} files${estimate}`;
    if (stdout.isTTY) stdout.write(`\r${made < objects.length ? line : ''}\x1b[K`);
    else if (performance.now() - reported >= PROGRESS_MS) {
      reported = performance.now();
      stdout.write(`${line}\n`);
    }
  };
}

async function compile(objects, compiler) {
  if (objects.length === 0) return;
  const directory = path.dirname(objects[0].file);
  mkdirSync(directory, { recursive: true });
  const present = new Set(filesIn(directory));
  const missing = objects.filter(({ file }) => !present.has(path.basename(file)));
  if (missing.length === 0) return;
  const removeOlder = (name) => {
    for (const old of present) {
      if (old.startsWith(name) && /^-[0-9a-f]{16}\.o$/.test(old.slice(name.length))) {
        rmSync(path.join(directory, old), { force: true });
      }
    }
  };
  const tell = showProgress(missing);
  await inParallel(missing, async (object) => {
    const { name, source, flags, file } = object;
    const temporary = `${file}.${process.pid}`;
    const input = path.join(kernelsDirectory, `${source}.cpp`);
    const args = [...compiler.compileArgs(flags), ...(isCi ? [] : ['-Wno-error'])];
    const hasWarned = await run(compiler.command, [...args, '-c', input, '-o', temporary]);
    if (hasWarned && !isCi) writeFileSync(warnedFile, '');
    renameSync(temporary, file);
    if (options.cache === undefined) removeOlder(name);
    tell(object);
  });
}

async function link(objects, compiler, { into, ...options }) {
  const temporary = `${into}.${process.pid}.tmp`;
  const files = objects.map(({ file }) => file);
  // Linkers for Windows and macOS store the output's name in it, and may write other files beside it.
  const folder = mkdtempSync(`${into}.`);
  const output = path.join(folder, path.basename(into));
  try {
    await run(compiler.command, [...compiler.linkArgs(files, options), '-o', output]);
    renameSync(output, temporary);
  } finally {
    rmSync(folder, { recursive: true });
  }
  return temporary;
}

function selfTest(file) {
  const fault = findFault(file);
  if (fault === undefined) return;
  rmSync(file, { force: true });
  throw new BuildError(fault);
}

/** The record of the last build, if its addon is intact. */
function readStamp() {
  try {
    const stamp = JSON.parse(readFileSync(stampFile, 'utf8'));
    return stamp.addon === hashParts(readFileSync(addonFile)) ? stamp : undefined;
  } catch {
    return undefined;
  }
}

function writeStamp(stamp) {
  const temporary = `${stampFile}.${process.pid}.tmp`;
  writeFileSync(temporary, `${JSON.stringify(stamp, null, 2)}\n`);
  renameSync(temporary, stampFile);
}

async function buildPtx(folder, compiler) {
  const modules = nameObjects(gpu.planPtxModules(), { compiler, folder: 'ptx' });
  await compile(modules, compiler);
  mkdirSync(folder, { recursive: true });
  for (const { name, file } of modules) copyFileSync(file, path.join(folder, `${name}.ptx`));
}

/** A build for this machine leaves the card out unless it may have one. Kernels of an older addon would not fit. */
async function providePtx(beside) {
  const folder = path.join(beside, 'ptx');
  const isRequired = options.ptx || options['only-ptx'];
  const isPackaged = existsSync(path.join(rootDirectory, 'build', 'ptx'));
  if (!isRequired && !existsSync(folder) && (isPackaged || !hasNvidiaDriver())) return;
  const compiler = gpu.findPtxCompiler(process.env);
  if (compiler !== undefined) return buildPtx(folder, compiler);
  rmSync(folder, { recursive: true, force: true });
  const why = 'the kernels for graphics cards need clang';
  if (isRequired) throw new BuildError(`${why}\n${gpu.CLANG_ADVICE}`, EXIT_ENVIRONMENT);
  console.log(
    `kernels: ${why}, so the card stays unused; ${gpu.CLANG_ADVICE}, then run quantd doctor`,
  );
}

/** A driver for tests. Its modules are files that name the libraries beside it. */
async function buildEmulator(plan) {
  const folder = path.join(outDirectory, 'emulator');
  const libraries = gpu
    .planEmulator()
    .map(({ name, objects }) => ({ name, objects: nameObjects(objects, plan) }));
  const all = libraries.flatMap(({ objects }) => objects);
  const stamp = path.join(folder, `${hashParts(...all.map(({ digest }) => digest))}.built`);
  if (existsSync(stamp)) return;
  await compile(all, plan.compiler);
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(path.join(folder, 'ptx'), { recursive: true });
  for (const { name, objects } of libraries) {
    const into = path.join(folder, `${name}.so`);
    renameSync(await link(objects, plan.compiler, { into, shared: true }), into);
  }
  for (const { name } of gpu.planPtxModules())
    writeFileSync(path.join(folder, 'ptx', `${name}.ptx`), gpu.emulatedLibrary(name));
  writeFileSync(stamp, '');
}

/** Builds the addon for other machines, which run its self-test when they load it. */
async function buildPrebuilt(plan) {
  const { compiler, cross } = plan;
  const parts = [
    ...toolchain.addonSources,
    ...toolchain.runtimeSources({ ...plan, portable: true }),
  ];
  const objects = nameObjects(toolchain.planObjects({ ...plan, parts }), plan);
  await compile(objects, compiler);
  const into = toolchain.prebuiltFile(options.into ?? path.join(rootDirectory, 'build'), plan);
  mkdirSync(path.dirname(into), { recursive: true });
  if (options.zig)
    console.log(
      `linking for ${options.zig}; the first time, zig takes minutes to build its runtime`,
    );
  const made = await link(objects, compiler, { into, shared: true, portable: true });
  if (!cross) selfTest(made);
  renameSync(made, into);
  console.log(`kernels: built ${path.relative(rootDirectory, into)}`);
}

async function buildAddon(plan) {
  const started = performance.now();
  const { compiler, sets } = plan;
  const parts = [...toolchain.addonSources, ...toolchain.runtimeSources(plan)];
  const objects = nameObjects(toolchain.planObjects({ ...plan, parts }), plan);
  const digest = hashParts(...objects.flatMap((object) => [object.name, object.digest]));
  if (readStamp()?.digest === digest) {
    console.log(`kernels: ${path.relative(rootDirectory, addonFile)} is up to date`);
    return;
  }
  await compile(objects, compiler);
  const made = await link(objects, compiler, { into: addonFile, shared: true });
  selfTest(made);
  const addon = hashParts(readFileSync(made));
  renameSync(made, addonFile);
  writeStamp({
    digest,
    addon,
    architecture: plan.architecture,
    compiler: compiler.version.split('\n')[0],
    sets: toolchain.quantizingSets(sets, plan.architecture),
  });
  const seconds = ((performance.now() - started) / 1000).toFixed(1);
  console.log(`kernels: built ${sets.join(', ')} in ${seconds} s, self-test passed`);
}

/** Fails when anything multiplies and adds with one rounding; needs objdump. */
function refuseFused(objects, architecture) {
  const command = process.env.OBJDUMP ?? 'objdump';
  for (const { name, file } of objects.filter(({ fuses }) => !fuses)) {
    const dumped = spawnSync(command, ['-d', '--no-show-raw-insn', file], {
      encoding: 'utf8',
      maxBuffer: 1 << 28,
    });
    if (dumped.status !== 0) {
      if (process.env.CI !== undefined) throw new BuildError(`${command} does not run`);
      console.log(`kernels: not looked for fused instructions, ${command} does not run`);
      return;
    }
    const found = toolchain.fusedPattern(architecture).exec(dumped.stdout);
    if (found !== null) throw new BuildError(`${name} has a fused instruction: ${found[0]}`);
  }
}

async function buildProgram(name, plan) {
  const { compiler, architecture, sanitize, cross } = plan;
  const parts = toolchain.programs[name];
  const objects = nameObjects(toolchain.planObjects({ ...plan, parts }), plan);
  await compile(objects, compiler);
  if (name === 'check' && !sanitize) refuseFused(objects, architecture);
  const fuzzer = name === 'fuzz';
  const suffix = `${sanitize && !fuzzer ? '-sanitize' : ''}${cross ? `-${architecture}` : ''}`;
  const into = path.join(outDirectory, `${name}${suffix}`);
  const options = { into, shared: false, sanitize, cross, fuzzer };
  renameSync(await link(objects, compiler, options), into);
  console.log(`kernels: built ${path.relative(rootDirectory, into)}`);
}

function chooseZig(platform) {
  const zig = findZig(process.env, platform);
  if (zig !== undefined) return zig;
  throw new BuildError('zig does not run: set ZIG to its path', EXIT_ENVIRONMENT);
}

function chooseCompiler(clang) {
  const compiler = toolchain.findCompiler(process.env, { clang });
  if (compiler !== undefined) return compiler;
  if (process.platform === 'win32') {
    const advice = `install the package of a release, which needs none, or run: ${toolchain.compilerCommand()}`;
    throw new BuildError(
      `there is no C++ compiler: neither zig nor llvm-mingw was found\n${advice}`,
      EXIT_ENVIRONMENT,
    );
  }
  const name = process.env.CXX ?? (clang ? 'clang++' : 'g++');
  const command = clang
    ? 'apt-get install clang-22 libclang-rt-22-dev'
    : toolchain.compilerCommand();
  throw new BuildError(
    `there is no C++ compiler: ${name} does not run\n${command}`,
    EXIT_ENVIRONMENT,
  );
}

function chooseSets({ compiler, system, architecture, cross, sanitize }) {
  const native = cross ? [] : toolchain.detectSets(architecture, compiler);
  const isPortable = cross || isPrebuilt;
  const wanted = (options.isa ?? (isPortable ? 'all' : 'best')).split(',');
  // The programs compare every set with the scalar one.
  if (options.check || options.bench || sanitize) wanted.push('scalar');
  if (!isPortable && !sanitize) {
    wanted.push(...native.filter((set) => set === process.env.QUANTD_ISA));
    // Tests, or other machines that share this folder, still need the sets of the last build.
    const last = readStamp();
    if (last?.architecture === architecture) wanted.push(...last.sets);
  }
  return toolchain.chooseSets(wanted, { system, architecture }, native);
}

async function main() {
  if (options['only-ptx']) return providePtx(options.into ?? outDirectory);
  const compiler = options.zig ? chooseZig(options.zig) : chooseCompiler(options.fuzz);
  const [system, target] = options.zig?.split('-') ?? [process.platform, options.target];
  const architecture = toolchain.architectureOf(target);
  const cross = system !== process.platform || architecture !== toolchain.architectureOf();
  const { fuzz } = options;
  const sanitize = options.sanitize || fuzz;
  const sets = chooseSets({ compiler, system, architecture, cross, sanitize });
  const plan = { compiler, system, architecture, sets, cross, sanitize, fuzz };

  mkdirSync(outDirectory, { recursive: true });
  if (isPrebuilt) return buildPrebuilt(plan);
  // Programs first: `check --hashes` makes what the addon's self-test compares with.
  if (options.check || sanitize) {
    await buildProgram('check', plan);
    await buildProgram('check-forward', plan);
    await buildProgram('check-forward-ops', plan);
    await buildProgram('check-executor', plan);
    await buildProgram('check-backward', plan);
  }
  if (fuzz) await buildProgram('fuzz', plan);
  if (options.bench && !sanitize) await buildProgram('bench', plan);
  if (cross || sanitize) return;
  await buildAddon(plan);
  await providePtx(outDirectory);
  if (options.emulator) await buildEmulator(plan);
}

try {
  forgetWarnedObjects();
  await main();
} catch (error) {
  console.error(`kernels: ${error.message}`);
  process.exitCode = error instanceof BuildError ? error.exit : 1;
}
