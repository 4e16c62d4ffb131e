/**
 * Names the files that belong to an output, tells its state from them, and renames them safely.
 *
 *   DIR/<file>.part ──seal──▶ DIR/<file>      DIR/.quantd/<file>.runs  the journal, which stays
 *   DIR/<file>.next, written the same way ──succeed──▶ DIR/<file>, with its journal
 *
 * The journal is what makes a file quantd's. It exists as `<file>.runs.new` before its part does, and until that is
 * deleted. If a part and a finished file have the same name, the journal describes the finished file, unless
 * `<file>.replaces` says that the part is to replace it.
 *
 * After every rename the directory is synced, so that a sealed file is still there after a power cut.
 */

import { chmod, readFile, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { FaultError } from '../../../proto/fault.ts';
import type { OutputFile } from '../../ports/index.ts';
import { rename, rm } from '../system/files.ts';
import { system } from '../system/system.ts';
import { ifThere } from './file-access.ts';
import { diskFaults } from './output-faults.ts';
import { replaceFile } from './whole-file.ts';

export interface Paths {
  readonly name: string;
  readonly final: string;
  readonly part: string;
  readonly journal: string;
  /** The journal, while its part is being created or deleted. */
  readonly claim: string;
  /** Has the size of the finished file that the part is to replace. */
  readonly replaces: string;
}

export function pathsOf(directory: string, name: string): Paths {
  const final = join(directory, name);
  const state = join(directory, '.quantd', basename(name));
  const [journal, claim, replaces] = [`${state}.runs`, `${state}.runs.new`, `${state}.replaces`];
  return { name, final, part: `${final}.part`, journal, claim, replaces };
}

/** A name may come from a peer or a lockfile. */
export function checkName(file: string): void {
  if (system.isValidPath(file)) return;
  const why = 'this system does not allow that file name';
  throw new FaultError(diskFaults.cannotWrite, {
    file,
    why,
    hint: 'choose another with --name or --out',
  });
}

export function successorOf(name: string): string {
  return `${name}.next`;
}

type Size = Awaited<ReturnType<typeof sizeOf>>;

async function sizesOf({
  final,
  part,
  journal,
}: Paths): Promise<[final: Size, part: Size, log: Size]> {
  return await Promise.all([sizeOf(final), sizeOf(part), sizeOf(journal)]);
}

export interface Found extends Pick<OutputFile, 'state' | 'foreignPart'> {
  readonly size: Size;
  /** Whether the state describes the file with the final name. */
  readonly isFinished: boolean;
  readonly replacedBytes?: number | undefined;
}

/** @param mayReplace whether a finished file of this name counts as absent */
export async function examine(paths: Paths, mayReplace = false): Promise<Found> {
  const [final, part, journal] = await sizesOf(paths);
  const isClaimed = (await sizeOf(paths.claim)) !== undefined;
  const marked = await ifThere(readFile(paths.replaces, 'latin1'));
  const isReplaced = final !== undefined && part !== undefined && marked === `${final.bytes}`;
  const isFree = final === undefined || isReplaced || mayReplace;
  const isOwnPart = isClaimed || (journal !== undefined && isFree);
  const foreignPart = part === undefined || isOwnPart ? undefined : `${paths.name}.part`;
  if (!isFree) {
    const state = journal === undefined ? 'foreign' : 'sealed';
    return { state, size: final, isFinished: true, foreignPart };
  }
  const unfinished = { size: part, isFinished: false, foreignPart, replacedBytes: final?.bytes };
  if (foreignPart !== undefined) return { ...unfinished, state: 'foreign' };
  return { ...unfinished, state: part !== undefined && journal !== undefined ? 'partial' : 'new' };
}

/** @throws FaultError inTheWay */
export async function demandNoForeignPart(paths: Paths): Promise<void> {
  const { foreignPart } = await examine(paths);
  if (foreignPart !== undefined) throw new FaultError(diskFaults.inTheWay, { file: paths.part });
}

/** @param bytes undefined if the part replaces nothing */
export async function markReplaced({ replaces }: Paths, bytes: number | undefined): Promise<void> {
  if (bytes === undefined) await rm(replaces, { force: true });
  else await replaceFile(replaces, `${bytes}`);
}

/** The journal becomes a claim first: one without a file means that a succession was interrupted. */
export async function remove(
  { journal, claim, replaces }: Paths,
  files: readonly string[],
): Promise<void> {
  if ((await sizeOf(journal)) !== undefined) {
    await rename(journal, claim);
    await system.syncDirectory(dirname(journal));
  }
  for (const path of [...files, replaces, claim]) await rm(path, { force: true });
}

export async function removeSuccessor(next: Paths): Promise<void> {
  const proofs = await Promise.all([sizeOf(next.journal), sizeOf(next.claim)]);
  if (proofs.some((size) => size !== undefined)) await remove(next, [next.part, next.final]);
}

export async function succeed(directory: string, name: string): Promise<void> {
  const [own, next] = [pathsOf(directory, name), pathsOf(directory, successorOf(name))];
  const [sealed] = await sizesOf(next);
  if (sealed === undefined) {
    await demandNoForeignPart(own);
    await markReplaced(own, (await sizeOf(own.final))?.bytes);
    await rename(next.part, own.part);
  } else {
    if ((await examine(own)).foreignPart === undefined) await rm(own.part, { force: true });
    await markReplaced(own, undefined);
    await copyMode(own.final, next.final);
    await rename(next.final, own.final);
  }
  await system.syncDirectory(dirname(own.final));
  await endSuccession(directory, name);
}

/** A new file gets the permissions of the one that it replaces, unless its share has fixed ones. */
export async function copyMode(from: string, to: string): Promise<void> {
  const replaced = await sizeOf(from);
  if (replaced !== undefined) await chmod(to, replaced.mode & 0o777).catch(() => undefined);
}

export async function unseal(directory: string, name: string): Promise<void> {
  const { final, part } = pathsOf(directory, name);
  await rename(final, part);
  await system.syncDirectory(dirname(final));
}

/** The file has its name already; its journal follows here. */
export async function endSuccession(directory: string, name: string): Promise<void> {
  const [own, next] = [pathsOf(directory, name), pathsOf(directory, successorOf(name))];
  const [sealed, part, log] = await sizesOf(next);
  if (log === undefined || sealed !== undefined || part !== undefined) return;
  await rename(next.journal, own.journal);
  await system.syncDirectory(dirname(own.journal));
}

export async function sizeOf(
  path: string,
): Promise<{ bytes: number; allocated: number; mode: number } | undefined> {
  const found = await ifThere(stat(path));
  return found && { bytes: found.size, allocated: found.blocks * 512, mode: found.mode };
}
