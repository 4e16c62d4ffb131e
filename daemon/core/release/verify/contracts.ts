/**
 * Checks whether this program computes the same way as the one that made a release.
 *
 *   LockFile + own SelfTests ──▶ checkContracts ──▶ nothing, a warning, or a fault with what differs
 *
 * Only kernels that the release used count, so that it can be recomputed after others were added. The types that
 * its tensors get are compared by checkRules in roles/verify/plan-again.ts.
 */

import type { Build } from '../../../../proto/build.ts';
import { type FaultDetail, FaultError } from '../../../../proto/fault.ts';
import type { LockFile } from '../../../../proto/formats/lockfile.ts';
import type { Digests, SelfTests } from '../../../../proto/self-tests.ts';
import { CONTRACT } from '../../ids/unit-id.ts';
import { REFINING } from '../../importance/gram.ts';
import { MERGE_VERSION } from '../../lora/merged-files.ts';
import { releaseFaults } from '../faults.ts';
import type { Finding } from '../findings.ts';
import { compareProducer, producerHint } from '../producer.ts';

/** A field of `contracts`, and what this program has in its place. */
type Pair = readonly [key: string, wanted: string, own: string | undefined];

interface Program {
  readonly build: Build;
  readonly selfTests: SelfTests;
}

/**
 * For making the blocks again from the release's importance matrix.
 * @throws FaultError otherContract
 */
export function checkQuantizing(file: LockFile, { selfTests }: Pick<Program, 'selfTests'>): void {
  const [retired] = file.retired ?? [];
  if (retired !== undefined)
    throw otherContract(file, { key: 'rules', why: `it was made with ${retired}` });
  const { types = {}, refining = REFINING, merging = MERGE_VERSION } = file.lock.contracts;
  checkPairs(file, [
    ['merging', String(merging), String(MERGE_VERSION)],
    [
      'refining',
      `${refining.method} ${refining.version}`,
      `${REFINING.method} ${REFINING.version}`,
    ],
    ...pairsOf('types', types, selfTests.types),
  ]);
}

/**
 * For making the whole release again. Another version may compute the same: then there is a warning.
 * @throws FaultError otherContract
 */
export function checkContracts(file: LockFile, program: Program): Finding[] {
  checkQuantizing(file, program);
  const { name, operations } = file.lock.contracts.measuring;
  if (file.isCalibratedInFloats)
    throw otherContract(file, { key: 'measuring', why: 'it was calibrated in floating point' });
  checkPairs(file, [
    ['measuring.name', name, CONTRACT],
    ...pairsOf('measuring.operations', operations ?? {}, program.selfTests.operations),
  ]);
  return compareProducer(file, program.build);
}

/** Whether this program would compute the release's imatrix and blocks in the same way. */
export function computesAlike(file: LockFile, program: Program): boolean {
  // After an update, the contracts no longer describe the tensors that an earlier version has made.
  if (file.lock.earlier !== undefined) return false;
  try {
    checkContracts(file, program);
    return true;
  } catch (error) {
    if (error instanceof FaultError) return false;
    throw error;
  }
}

function checkPairs(file: LockFile, pairs: readonly Pair[]): void {
  const found = pairs.find(([, wanted, own]) => wanted !== own);
  if (found === undefined) return;
  const [key, wanted, own] = found;
  throw otherContract(file, {
    key,
    why: `${own ?? 'nothing known'} here, ${wanted} in the lockfile`,
  });
}

/** @param key of `contracts` */
export function otherContract(
  file: LockFile,
  { key, ...detail }: FaultDetail & { readonly key: string },
): FaultError {
  return new FaultError(releaseFaults.otherContract, {
    ...detail,
    key: `contracts.${key}`,
    hint: producerHint(file),
  });
}

function pairsOf(key: string, wanted: Digests, own: Digests): Pair[] {
  return Object.entries(wanted).map(([name, digest]) => {
    return [`${key}.${name}`, digest, Object.hasOwn(own, name) ? own[name] : undefined];
  });
}
