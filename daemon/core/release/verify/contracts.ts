/**
 * Checks whether this program computes the same way as the one that made a release.
 *
 *   LockFile + own SelfTests ──▶ checkContracts ──▶ nothing, a warning, or a fault with what differs
 *
 * Only kernels that the release used count, so that it can be recomputed after others were added. The type
 * rules that it names are not compared here: their result is compared by checkRules in
 * roles/release/plan-again.ts.
 */

import { type Build, howToGet } from '../../../../proto/build.ts';
import { type FaultDetail, FaultError } from '../../../../proto/fault.ts';
import type { LockFile, PureLock } from '../../../../proto/formats/lockfile.ts';
import type { Digests, SelfTests } from '../../../../proto/self-tests.ts';
import { CONTRACT } from '../../ids/unit-id.ts';
import { REFINING } from '../../importance/gram.ts';
import { earlierKernels } from '../../plan/earlier-kernels.ts';
import { digestsOf } from '../../plan/used-kernels.ts';
import { releaseFaults } from '../faults.ts';
import type { Finding } from '../findings.ts';
import { compareProducer, producerOf } from '../producer.ts';

/** A field of `contracts`, and what this program has in its place. */
type Pair = readonly [key: string, wanted: string, own: string | undefined];

/**
 * Another version may compute the same: then there is a warning.
 * @throws FaultError otherContract
 */
export function checkContracts(
  file: LockFile,
  { build, selfTests }: { readonly build: Build; readonly selfTests: SelfTests },
): Finding[] {
  const [retired] = file.retired ?? [];
  if (retired !== undefined)
    throw otherContract(file, { key: 'rules', why: `it was made with ${retired}` });
  const { measuring, refining = REFINING } = file.lock.contracts;
  const pairs: Pair[] = [
    ['measuring.name', measuring.name, CONTRACT],
    [
      'refining',
      `${refining.method} ${refining.version}`,
      `${REFINING.method} ${REFINING.version}`,
    ],
    ...kernelPairs(file.lock, selfTests),
  ];
  const found = pairs.find(([, wanted, own]) => wanted !== own);
  if (found === undefined) return compareProducer(file, build);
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
    hint: `build the version that made it: ${howToGet(producerOf(file))}`,
  });
}

function kernelPairs({ contracts, calibration, outputs }: PureLock, own: SelfTests): Pair[] {
  const { quantizers, types, measuring } = contracts;
  if (types !== undefined) {
    return [
      ...pairsOf('types', types, own.types),
      ...pairsOf('measuring.operations', measuring.operations ?? {}, own.operations),
    ];
  }
  // One digest for all kernels of its version: which of them it used shows in its outputs.
  const made = outputs.flatMap(({ tensors }) => tensors.map(([, type]) => type));
  const earlier = earlierKernels.get(quantizers);
  const measured = earlierKernels.get(measuring.selfTest);
  return [
    ...(earlier === undefined
      ? [['quantizers', quantizers, undefined] as const]
      : pairsOf('types', digestsOf(earlier, made), own.types)),
    ...(calibration === undefined
      ? []
      : measured === undefined
        ? [['measuring.selfTest', measuring.selfTest, undefined] as const]
        : pairsOf('measuring.operations', measured, own.operations)),
  ];
}

function pairsOf(key: string, wanted: Digests, own: Digests): Pair[] {
  return Object.entries(wanted).map(([name, digest]) => {
    return [`${key}.${name}`, digest, Object.hasOwn(own, name) ? own[name] : undefined];
  });
}
