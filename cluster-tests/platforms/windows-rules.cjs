// Makes Node on Linux follow the rules of Windows, and of an exFAT disk on macOS. Load it with --require.
// Refusals of open files are EBUSY, since Linux does not retry EPERM.
// @ts-check
const fs = require('node:fs');
const { syncBuiltinESMExports } = require('node:module');
const { Server } = require('node:net');
const { basename, resolve } = require('node:path');

const TICK_MICROSECONDS = 15_625;
const SCAN_MS = 10;
// By then the file is not held by a passing read, and Windows would refuse for good.
const ATTEMPTS_MAX = 25;

const { mkdir, open, rename, rm } = fs.promises;
/** @type {Map<string, number>} */
const attempts = new Map();

/** @param {string} code @param {string} why */
const refusal = (code, why) => Object.assign(new Error(`${code}: ${why}`), { code });

/** @returns {string[]} */
function listMapped() {
  return fs.readFileSync('/proc/self/maps', 'utf8').match(/\/.*/g) ?? [];
}

function listOpen() {
  return fs.readdirSync('/proc/self/fd').flatMap((descriptor) => {
    try {
      return [fs.readlinkSync(`/proc/self/fd/${descriptor}`)];
    } catch {
      return [];
    }
  });
}

/** @param {fs.PathLike} file @param {() => string[]} listHeld */
function refuseIfHeld(file, listHeld) {
  const path = resolve(String(file));
  const found = fs.existsSync(path) ? fs.statSync(path, { throwIfNoEntry: false }) : undefined;
  if (found === undefined) return;
  const count = attempts.get(path) ?? 0;
  attempts.set(path, count + 1);
  // However slow this machine is, the scanner has the file at the first attempt.
  const isScanned = found.isFile() && (count === 0 || Date.now() - found.birthtimeMs < SCAN_MS);
  if (isScanned) throw refusal('EBUSY', `a virus scanner holds ${path}`);
  const held = listHeld().find((other) => `${other}/`.startsWith(`${path}/`));
  if (held === undefined) return;
  if (count < ATTEMPTS_MAX) throw refusal('EBUSY', `${held} is open`);
  // The caller might swallow an error.
  process.stderr.write(`quantd keeps ${held} open while it renames or deletes it\n`);
  process.exit(1);
}

fs.promises.rename = async (from, to) => {
  for (const path of [from, to]) refuseIfHeld(path, () => [...listOpen(), ...listMapped()]);
  for (const path of [from, to]) attempts.delete(resolve(String(path)));
  await rename(from, to);
};

// NTFS deletes a file that is open, unless it is mapped.
fs.promises.rm = async (path, options) => {
  refuseIfHeld(path, listMapped);
  attempts.delete(resolve(String(path)));
  await rm(path, options);
};

fs.promises.symlink = () => Promise.reject(refusal('EPERM', 'symlinks need a privilege'));

fs.promises.open = async (path, flags, mode) => {
  const handle = await open(path, flags, mode);
  const appends =
    typeof flags === 'number' ? flags & fs.constants.O_APPEND : flags?.startsWith('a');
  if (appends) handle.truncate = () => Promise.reject(refusal('EPERM', 'the handle only appends'));
  if (flags === 'r' && (await handle.stat()).isFile()) {
    handle.sync = () => Promise.reject(refusal('EPERM', 'the handle is read-only'));
  }
  return handle;
};

// A folder named `out` stands for the root of a drive.
fs.promises.mkdir = new Proxy(mkdir, {
  apply: (target, self, args) =>
    basename(String(args[0])) === 'out' && fs.existsSync(args[0])
      ? Promise.reject(refusal('EPERM', 'it is the root of a drive'))
      : Reflect.apply(target, self, args),
});

Server.prototype.listen = new Proxy(Server.prototype.listen, {
  apply: (target, server, args) => {
    if (typeof args[0] !== 'string' || basename(args[0]) !== 'api.sock')
      return Reflect.apply(target, server, args);
    process.nextTick(() => server.emit('error', refusal('ENOTSUP', 'the disk has no sockets')));
    return server;
  },
});

/** @param {number} microseconds */
const roundToTicks = (microseconds) => microseconds - (microseconds % TICK_MICROSECONDS);
const { cpuUsage, dlopen } = process;

process.cpuUsage = (before) => {
  const { user, system } = cpuUsage(before);
  return { user: roundToTicks(user), system: roundToTicks(system) };
};

/** The kernels read the CPU clocks of their threads themselves. @param {any} addon */
process.dlopen = (addon, ...args) => {
  dlopen(addon, ...args);
  if (addon.exports.Kernels === undefined) return;
  class Kernels extends addon.exports.Kernels {
    get spent() {
      const entries = Object.entries(super.spent);
      return Object.fromEntries(
        entries.map(([kind, seconds]) => [kind, roundToTicks(1e6 * seconds) / 1e6]),
      );
    }
  }
  addon.exports = { ...addon.exports, Kernels };
};

syncBuiltinESMExports();
