/**
 * Finds the native addon for this machine, and builds it on first use if the package has none that runs here.
 *
 *   build/kernels/, the user's cache folder, prebuilds/ ──▶ provideKernels ──▶ a path for the daemon
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { accessSync, constants, existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import type { Build } from '../../proto/build.ts';
import { exitCodes, FaultError, reasonOf } from '../../proto/fault.ts';
import { hintOf } from '../../proto/remedy.ts';
import type { KernelsFailure } from '../../proto/reports/doctor.ts';
import { commandFaults } from '../faults.ts';

declare const QUANTD_BUILD: Build;

const ADDON = 'quantd.node';
const PLATFORM = `${process.platform}-${process.arch}`;
const CPU_INFO = '/proc/cpuinfo';
const BLOCKED_HINT =
  'Smart App Control or a virus scanner may have blocked this unsigned file: check Windows Security, or run quantd in WSL';

/** Tells the user a sentence. */
export type Notify = (text: string) => void;

/** @param cache the user's cache folder; undefined for a user without a home. @throws FaultError `noKernels` */
export async function provideKernels(
  buildDirectory: string,
  cache: string | undefined,
  notify: Notify,
): Promise<string> {
  const addon = kernelsPath(buildDirectory, cache);
  if (!needsBuild(addon)) return addon;
  const prebuilt = explainPrebuilt(buildDirectory);
  if (prebuilt !== undefined) notify(prebuilt.why);
  const failure = await build(join(buildDirectory, '../kernels/build.mjs'), dirname(addon), notify);
  if (failure === undefined) return addon;
  throw new FaultError(commandFaults.noKernels, {
    why: prebuilt === undefined ? failure.why : `${prebuilt.why}; ${failure.why}`,
    hint: prebuilt?.hint ?? failure.hint ?? hintOf(commandFaults.noKernels),
  });
}

/** Why a package's kernels cannot be used. Undefined if they load, or if it came without any. */
export function explainPrebuilt(buildDirectory: string): KernelsFailure | undefined {
  const prebuilds = join(dirname(buildDirectory), 'prebuilds');
  if (!existsSync(prebuilds)) return undefined;
  const platforms = readdirSync(prebuilds);
  if (!platforms.includes(PLATFORM)) {
    return { why: `this package has kernels for ${platforms.join(', ')}, but not for ${PLATFORM}` };
  }
  const error = findLoadError(join(prebuilds, PLATFORM, ADDON));
  if (error === undefined) return undefined;
  const why = `the prebuilt kernels did not load: ${error}`;
  return process.platform === 'win32' ? { why, hint: BLOCKED_HINT } : { why };
}

/** Where the addon is, or is to be built. */
export function kernelsPath(buildDirectory: string, cache: string | undefined): string {
  const own = join(buildDirectory, 'kernels');
  if (!needsBuild(join(own, ADDON))) return join(own, ADDON);
  const home = dirname(buildDirectory);
  const packaged = join(home, 'prebuilds', PLATFORM, ADDON);
  if (findLoadError(packaged) === undefined) return packaged;
  const { version, commit = '' } = QUANTD_BUILD;
  const users = ['kernels', version, commit, PLATFORM].join('-');
  const into = cache === undefined || canWrite(home) ? own : join(cache, users);
  return join(into, ADDON);
}

/**
 * Whether the addon is missing, lacks the instruction set in QUANTD_ISA, or has none for this CPU. It is not loaded
 * here, because `quantd doctor` must survive one that crashes.
 */
export function needsBuild(addon: string): boolean {
  if (!existsSync(addon)) return true;
  const built = readBuiltSets(addon);
  if (built === undefined) return false;
  const forced = process.env['QUANTD_ISA'];
  const usable = detectSets().filter((set) => !forced || set === forced);
  // The daemon reports a set that this CPU lacks.
  return usable.length > 0 && !usable.some((set) => built.includes(set));
}

/** Reads the record of kernels/build.mjs. A packaged addon has every set, and no record. */
function readBuiltSets(addon: string): readonly string[] | undefined {
  try {
    return JSON.parse(readFileSync(join(dirname(addon), 'quantd.json'), 'utf8')).sets;
  } catch {
    return undefined;
  }
}

/** The instruction sets that this CPU may support. The build and the addon check more precisely. */
function detectSets(): string[] {
  if (process.arch === 'arm64') return ['scalar', 'neon'];
  const sets = ['scalar', 'avx2', 'avx512'];
  if (!existsSync(CPU_INFO)) return sets;
  const flags = readFileSync(CPU_INFO, 'utf8');
  return sets.filter((set) => set === 'scalar' || flags.includes(` ${set}`));
}

function findLoadError(addon: string): string | undefined {
  try {
    createRequire(import.meta.url)(addon);
    return undefined;
  } catch (error) {
    // Windows and macOS give several lines.
    return reasonOf(error).replace(/\s+/g, ' ');
  }
}

function canWrite(folder: string): boolean {
  try {
    accessSync(folder, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Returns what went wrong, if anything. */
async function build(
  script: string,
  into: string,
  notify: Notify,
): Promise<KernelsFailure | undefined> {
  mkdirSync(into, { recursive: true });
  const child = spawn(process.execPath, [script, `--into=${into}`], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  createInterface(child.stdout).on('line', notify);
  const [stderr, [status]] = await Promise.all([text(child.stderr), once(child, 'close')]);
  if (status === 0) return undefined;
  const lines = stderr.trim().split('\n');
  const why = lines.find((line) => /\berror\b/.test(line)) ?? lines.at(-1) ?? '';
  if (status !== exitCodes.environment) return { why };
  const [reason = '', command] = lines;
  const hint = `${command}; then run this again`;
  return { why: reason.replace('kernels: ', ''), hint };
}
