/** Measures the disks, memory and machines from which core/run/strategy.ts chooses how a run proceeds. */

import type { WrittenPart } from '../../../core/estimate/disk-space.ts';
import { bytesOf } from '../../../core/mix/targets.ts';
import type { Disks, RunConditions, RunMachines } from '../../../core/run/conditions.ts';
import { plainTypesBytes, trialFile } from '../../../core/run/disk-use.ts';
import { longestPass } from '../../../core/run/run-spec.ts';
import { byteSeconds } from '../../../core/schedule/task-costs.ts';
import { isWorking } from '../../shared/offers.ts';
import { cutWindows, findWeightSource, listWeightFiles } from '../../windows/weight-files.ts';
import {
  allocatedBytes,
  findDisk,
  undownloadedBytes,
  unwrittenBytes,
  workersDownload,
} from '../disk-space.ts';
import { countSpareMemory, findOverlappingPeers } from '../imatrix/memory-use.ts';
import type { StrategyInputs } from '../run-ports.ts';
import type { StrategyRecord } from './strategy-record.ts';

export async function measureConditions(
  run: StrategyInputs,
  record: StrategyRecord,
): Promise<RunConditions> {
  const { spec, source, described, execution } = run;
  // The builder of a delegated run is chosen later, among those whose disks have space for the whole source.
  const isDelegated = execution === 'delegated';
  const begun = await record.readWindows();
  const disks = await (begun.stream ? measureStreamDisks(run) : measureDisks(run, 0));
  const weights = {
    files: listWeightFiles(source, described),
    isOnHub: findWeightSource(source).partial !== undefined && !isDelegated,
    ignoresRanges: findWeightSource(source).remote?.ignoresRanges,
    hasAdapter: source.merged !== undefined,
    missingBytes: await undownloadedBytes(source, described),
    cutWindows: () => cutWindows(source, described, longestPass(spec) && spec.source.loadForward()),
  };
  return {
    spec,
    weights,
    disks: isDelegated ? { ...disks, data: undefined, out: undefined, head: [] } : disks,
    machines: describeMachines(run, isDelegated || record.beganOnCluster || !!begun.homes),
    begun,
  };
}

/** A stream can delete its segments, which during a search take the space of its outputs. So they count as free. */
export async function measureStreamDisks(run: StrategyInputs): Promise<Disks> {
  const segments = (await findWeightSource(run.source).partial?.listSegments()) ?? [];
  return await measureDisks(
    run,
    segments.reduce((sum, segment) => sum + segment.allocatedBytes, 0),
  );
}

async function measureDisks(run: StrategyInputs, reclaimableBytes: number): Promise<Disks> {
  const { spec, source, ports } = run;
  const { outDir, expected, keepsOutputsRemote } = spec;
  const found = [await findDisk(ports.dataDirectory, ports), await findDisk(outDir, ports)];
  const [data, out] = found.map((disk) =>
    disk && disk.id === found[0]?.id
      ? { ...disk, freeBytes: disk.freeBytes + reclaimableBytes }
      : disk,
  );
  const mixes = expected.mixes.flat();
  // With a file of a mix there, the search has ended, and its real size may differ.
  const isSearched = (await allocatedBytes(outDir, mixes, ports)) > 0;
  const unbegun = isSearched ? [] : mixes;
  const bytes = (await unwrittenBytes(outDir, expected.named, ports)) + bytesOf(unbegun);
  return {
    data,
    out,
    outputs: { name: 'outputs', bytes: keepsOutputsRemote ? 0 : bytes, disk: out },
    begunMixBytes:
      isSearched && !keepsOutputsRemote ? await unwrittenBytes(outDir, mixes, ports) : 0,
    head: listHeadParts(run, data, out),
    trialBytes: unbegun.length === 0 ? 0 : await unwrittenTrialBytes(run),
    cachedBytes: (await source.remote?.cachedBytes()) ?? 0,
  };
}

async function unwrittenTrialBytes({ spec, ports }: StrategyInputs): Promise<number> {
  const begun = await allocatedBytes(spec.outDir, [{ file: trialFile(spec.source.name) }], ports);
  return Math.max(0, plainTypesBytes(spec) - begun);
}

/** The head takes space on the disk of the outputs, and on the disk of downloads. */
function listHeadParts(
  { head }: StrategyInputs,
  data: Disks['data'],
  out: Disks['out'],
): WrittenPart[] {
  if (head === undefined) return [];
  const disks = out?.id === data?.id ? [out] : [out, data];
  return disks.map((disk) => ({ name: head.part, bytes: head.bytesOn(disk?.id), disk }));
}

/** @param expectsWorkers is true after a restart, when the workers of the run may not have reconnected yet */
function describeMachines(
  { spec, source, homes, ports }: StrategyInputs,
  expectsWorkers: boolean,
): RunMachines {
  const { offer, memoryBytesMax, totalMemoryBytes, kernels, guestAccess } = ports;
  const network = ports.network();
  const workers = network?.peers().filter(isWorking) ?? [];
  homes.expectLayers((spec.passes.calibration ?? spec.passes.score)?.model.layers);
  const guests = guestAccess?.guestNetwork?.network.peers() ?? [];
  const isCluster = network !== undefined && (expectsWorkers || workers.length + guests.length > 0);
  return {
    threads: kernels.info.threads,
    computes: offer.bytesPerSecond > 0,
    hasCard: (offer.cards?.list().length ?? 0) > 0,
    memoryBytes: offer.memoryBytes,
    memoryBytesMax,
    totalMemoryBytes,
    spareMemoryBytes: countSpareMemory(spec, ports),
    isCluster,
    prefersOneWindow: expectsWorkers || guests.length > 0,
    members: [
      {
        ...homes.offerOf(undefined),
        memoryBytes: offer.memoryBytes,
        memoryBytesMax,
        totalMemoryBytes,
      },
      ...(network?.peers() ?? []).map((peer) => ({
        ...homes.offerOf(peer),
        memoryBytes: peer.hello.ramBytes,
        memoryBytesMax: peer.hello.ramBytesMax,
        totalMemoryBytes: peer.hello.totalMemoryBytes ?? Infinity,
      })),
    ],
    byteSeconds: byteSeconds(offer.bytesPerSecond),
    workers: workers.length,
    workersBytes: workers.reduce((sum, { hello }) => sum + hello.diskBytes, 0),
    workersDownload: workersDownload(spec.request, source, ports),
    overlappingPeers: isCluster ? findOverlappingPeers(spec, ports) : new Set(),
  };
}
