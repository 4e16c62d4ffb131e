/** Checks the data directory and the folder for outputs, their file systems, and what runs have left there. */

import { existsSync } from 'node:fs';
import { access, constants, statfs } from 'node:fs/promises';
import { homedir } from 'node:os';
import { dirname, join } from 'node:path';
import { hasEnded } from '../../proto/formats/run-record.ts';
import { type DoctorRequest, type Finding, fine, found } from '../../proto/reports/doctor.ts';
import { type CleanReport, cleanRequest, type HeldItem } from '../../proto/reports/held-data.ts';
import { sizeText } from '../../proto/sizes.ts';
import { systemMessage } from '../../proto/system-faults.ts';
import { checkDataDirectory } from '../adapters/disk/data-directory.ts';
import { openDurableFolders } from '../adapters/disk/durable-files.ts';
import { namesIn } from '../adapters/disk/file-access.ts';
import { freeBytes } from '../adapters/disk/free-space.ts';
import { openHeldData } from '../adapters/disk/held-data.ts';
import { nameOf } from '../adapters/disk/lock-owner.ts';
import { system } from '../adapters/system/system.ts';
import { clean } from '../roles/runs/clean.ts';
import { ofFault } from './findings.ts';
import { askDaemon, lockHolder } from './holders.ts';

// Less than any model takes, and less than a model of a billion weights takes.
const FULL_BYTES = 64 * 1024 ** 2;
const LITTLE_BYTES = 2 * 1024 ** 3;

// Results of `statfs` on Linux.
const TMPFS = 0x01021994;
const FAT = 0x4d44;
const WITHOUT_SOCKETS: ReadonlyMap<number, string> = new Map([
  [FAT, 'FAT'],
  [0x2011bab0, 'exFAT'],
  [0xff534d42, 'SMB'],
  [0xfe534d42, 'SMB'],
  [0x01021997, '9P'],
  [0x65735546, 'FUSE'],
]);

export async function* checkDisk(request: DoctorRequest): AsyncIterable<Finding> {
  const { dataDirectory, out } = request;
  yield* checkPlace(dataDirectory, '--data');
  if (existsSync(join(dataDirectory, '/'))) yield* checkData(request);
  if (out === undefined) return;
  yield* checkPlace(out, '--out');
  // A release has a folder of its own there.
  const releases = (await namesIn(out)).filter((name) => name.endsWith('-GGUF'));
  for (const name of ['.', ...releases]) yield* checkOutputs(join(out, name), request);
}

async function* checkPlace(path: string, option: '--data' | '--out'): AsyncIterable<Finding> {
  const other = `choose another folder with ${option}`;
  let nearest = path;
  // A drive letter may not exist.
  while (!existsSync(nearest) && nearest !== dirname(nearest)) nearest = dirname(nearest);
  try {
    await access(join(nearest, '/'), constants.W_OK | constants.X_OK);
  } catch (error) {
    yield found('not-writable', `quantd cannot write in ${nearest}: ${systemMessage(error)}`, {
      hint: `${other}, or ask the owner of this one to let you write`,
    });
    return;
  }
  const { type } = await statfs(nearest);
  const free = await freeBytes(nearest);
  const space = Number.isFinite(free)
    ? `${sizeText(free)} free for ${path}`
    : `the disk of ${path} does not report its free space`;
  const hint = `delete files on that disk, or ${other}`;
  if (free >= LITTLE_BYTES) yield fine(space);
  else yield found(free < FULL_BYTES ? 'disk-full' : 'little-disk', `only ${space}`, { hint });
  if (type === TMPFS) {
    const text = `${path} is on a tmpfs: its files take memory, and a restart deletes them`;
    yield found('disk-in-memory', text, { hint: other });
  }
  if (option === '--out' && type === FAT) {
    yield found('small-files', `${path} is on FAT, which limits files to 4 GiB`, {
      hint: `use --split-max-size 3G, or ${other}`,
    });
  }
  const fileSystem = WITHOUT_SOCKETS.get(type);
  // Only writing would tell for certain.
  const mayLackSockets =
    option === '--data' && fileSystem !== undefined && !existsSync(join(path, 'api.sock'));
  if (mayLackSockets && !(await homeSupportsSockets())) {
    const text = `${path} is on ${fileSystem}, which may not support the socket that the daemon needs`;
    yield found('no-sockets', text, { hint: `if commands fail with QD-7003, ${other}` });
  }
}

async function homeSupportsSockets(): Promise<boolean> {
  try {
    return !WITHOUT_SOCKETS.has((await statfs(homedir())).type);
  } catch {
    return false;
  }
}

async function* checkData(request: DoctorRequest): AsyncIterable<Finding> {
  const { dataDirectory: path, dataOption, runs } = request;
  try {
    await checkDataDirectory(path);
  } catch (error) {
    yield ofFault('data-refused', error);
    return;
  }
  if (existsSync(join(path, 'identity')) && (await system.isOpenToOthers(path))) {
    yield found('data-open', `other users can read ${path}, which holds this machine's key`, {
      hint: 'restrict its permissions',
      command: system.shell.restrictToOwner(path),
    });
  }
  // Only the daemon knows what its runs are using.
  const trial = cleanRequest.parse({ dryRun: true });
  const told = await askDaemon<CleanReport>(path, '/v1/clean', trial);
  const holder = told === undefined ? await lockHolder(path) : undefined;
  if (holder !== undefined) {
    if (!holder.isHere) yield heldBy(nameOf(holder), path, '--data');
    return;
  }
  const awaited = runs.filter((run) => !hasEnded(run) && run.state !== 'stopped');
  const { freed, elsewhere } =
    told ??
    (await clean(trial, {
      held: openHeldData(path),
      placements: openDurableFolders(join(path, 'placements')),
      awaited: awaited.map((run) => run.request),
    }));
  for (const { machine, directory } of elsewhere) {
    yield fine(`${machine} holds outputs for ${directory || 'this machine'}`);
  }
  const totalText = (items: readonly HeldItem[]): string =>
    sizeText(items.reduce((sum, { bytes }) => sum + bytes, 0));
  const cached = freed.filter(({ isCached }) => isCached);
  if (cached.length > 0) yield fine(`${totalText(cached)} of downloads are cached for a day`);
  const left = freed.filter(({ isCached }) => !isCached);
  if (left.length === 0) return;
  yield found('left-overs', `interrupted runs have left ${totalText(left)} in ${path}`, {
    hint: 'delete that, unless you want to continue them',
    command: `quantd clean${dataOption}`,
  });
}

async function* checkOutputs(folder: string, request: DoctorRequest): AsyncIterable<Finding> {
  const holder = await lockHolder(join(folder, '.quantd'));
  if (holder !== undefined) {
    const own = await lockHolder(request.dataDirectory);
    const isOwn = own !== undefined && nameOf(own) === nameOf(holder);
    yield isOwn ? fine(`a run is writing to ${folder}`) : heldBy(nameOf(holder), folder, '--out');
    return;
  }
  // Parts without a journal are those of other programs.
  const parts = (await namesIn(join(folder, '.quantd')))
    .filter((name) => name.endsWith('.runs'))
    .map((name) => join(folder, name.replace(/runs$/, 'part')))
    .filter((part) => existsSync(part));
  if (parts.length === 0) return;
  yield found('unfinished-outputs', `an interrupted run has left unfinished files in ${folder}`, {
    hint: 'the same command continues them; delete them if you do not want that',
    command: system.shell.remove(parts),
  });
}

function heldBy(holder: string, folder: string, option: string): Finding {
  return found('folder-held', `${holder} has locked ${folder}`, {
    hint: `if it is still running, wait for it, stop it there, or choose another folder with ${option}`,
  });
}
