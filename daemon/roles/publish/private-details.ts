/** Finds what a stored release may reveal about its maker: calibration texts, their names, and host names. */

import { shellWord } from '../../../proto/encoding/escape.ts';
import type { Report } from '../../../proto/events/events.ts';
import { FaultError } from '../../../proto/fault.ts';
import {
  earlierLockPath,
  LOCK_BYTES_MAX,
  LOCK_FILE,
  LOCK_SCHEMA_OF_OPTIONS,
  type LockFile,
} from '../../../proto/formats/lockfile.ts';
import type { PublishRequest } from '../../../proto/requests/publish-request.ts';
import { isUsersText, namedTexts } from '../../core/importance/text-names.ts';
import { machineLabel } from '../../core/release/lock.ts';
import { readLock } from '../../core/release/read-lock.ts';
import { releaseCommand } from '../../core/release/release-command.ts';
import type { SentFile } from '../../ports/index.ts';
import { readGguf } from '../inputs/inspect.ts';
import { publishFaults } from '../release/publish-faults.ts';
import { asFinding } from '../release/release-documents.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { type PlannedFile, readSmall } from './sent-files.ts';

/** @throws FaultError privateText, unless it is a dry run */
export async function checkTexts(
  files: readonly SentFile[],
  release: LockFile | undefined,
  { folder, shareCalibration, dryRun }: PublishRequest,
  report: Report,
): Promise<void> {
  const lock = release?.lock;
  if (shareCalibration === true || lock?.options.shareCalibration === true) return;
  const file = files.find(isUsersText)?.file ?? (await findNaming(files));
  if (file === undefined) return;
  const at = (name: string): string => `${folder}/${name}`;
  const out = folder.replace(/\/[^/]+$/, '');
  const again =
    lock && `${releaseCommand(lock, { at, out, isNamed: false })}${overwriteOption(lock)}`;
  const where = again?.includes('$SOURCE') ? ' (SOURCE is the checkpoint)' : '';
  const hint = `to remove it and its name${where}: ${again ?? hidingCommand(at(file))}; or add --share-calibration to upload it`;
  if (!dryRun) throw new FaultError(publishFaults.privateText, { file, hint });
  report({ type: 'notice', text: `${file}: ${publishFaults.privateText.what}; ${hint}` });
}

/** Earlier versions calibrated in another way, so repeating their release makes its files again. */
function overwriteOption({ schema, calibration }: LockFile['lock']): string {
  return schema < LOCK_SCHEMA_OF_OPTIONS && calibration !== undefined ? ' --overwrite' : '';
}

/** The first GGUF here that names a text; those on other machines name the same as the matrix. */
async function findNaming(files: readonly SentFile[]): Promise<string | undefined> {
  const here = files.filter(({ file, machine }) => file.endsWith('.gguf') && !machine);
  for (const sent of here) {
    const gguf = await asFinding([], () => readGguf(sent, sent.file));
    if (gguf !== undefined && namedTexts(gguf.metadata).length > 0) return sent.file;
  }
  return undefined;
}

function hidingCommand(path: string): string {
  const word = shellWord(path);
  return path.endsWith('-imatrix.gguf')
    ? `quantd imatrix --in-file ${word} --out ${word} --overwrite`
    : `quantd retouch ${word} --set quantize.imatrix.dataset=str:private`;
}

/**
 * For a public repository. The names are signed, so only the release's maker can remove them.
 * @param published the digest of the lockfile that the repository has
 * @throws FaultError hostNames
 */
export async function checkHostNames(
  files: readonly PlannedFile[],
  release: LockFile | undefined,
  published: string | undefined,
): Promise<void> {
  const earlier = (release?.lock.earlier ?? []).map(({ quantd }) => earlierLockPath(quantd));
  for (const sent of files.filter(({ file }) => [LOCK_FILE, ...earlier].includes(file))) {
    if (sent.state === 'same' || sent.sha256 === published) continue;
    const lockFile = readLock(await readSmall(sent, LOCK_BYTES_MAX));
    const names = listHostNames(lockFile);
    if (names.length === 0) continue;
    const option = sent.file === LOCK_FILE ? overwriteOption(lockFile.lock) : ' --overwrite';
    const hint = `to number them instead, repeat the quantd release command${option && ` with${option}`}`;
    throw new FaultError(publishFaults.hostNames, { file: sent.file, why: names.join(', '), hint });
  }
}

function listHostNames({ run }: LockFile): string[] {
  return run.peers
    .map(({ name }) => name)
    .filter((name, index) => ![machineLabel(index), LOCAL_PEER, 'a guest'].includes(name));
}
