// Makes node:fs on Linux follow the rules of Windows that Wine does not enforce. Load it with --require.
// Refusals of open files are EBUSY, since Linux does not retry EPERM.
// @ts-check
const fs = require('node:fs');
const { syncBuiltinESMExports } = require('node:module');
const { resolve } = require('node:path');

const SCAN_MS = 10;
// By then the file is not held by a passing read, and Windows would refuse for good.
const ATTEMPTS_MAX = 25;

const { open, rename, rm } = fs.promises;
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

syncBuiltinESMExports();
