/** Assembles the ports of a run from the fakes, as daemon/main.ts does from the adapters. */

import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { withCalls } from '../../daemon/adapters/network/calls.ts';
import type { Source } from '../../daemon/ports/index.ts';
import type { RunPorts } from '../../daemon/roles/runs/run-ports.ts';
import { isSigned, kernelsOf, type Life, offerOf, type Plant } from './daemons.ts';
import { type CoordinatorFiles, TEXT, TEXTS, unsupported } from './fakes/coordinator-files.ts';
import { fakeScratchSizes } from './fakes/forward.ts';
import type { Scenario } from './scenario.ts';
import { sha256 } from './sha256.ts';

interface PortParts {
  readonly scenario: Scenario;
  readonly plant: Plant;
  readonly files: CoordinatorFiles;
  readonly source: Source;
}

/** A run that calibrates gets more ports in measuring.ts. */
export function openPorts(life: Life, { scenario, plant, files, source }: PortParts): RunPorts {
  const { process, disk, build, fragments } = life;
  const { clock, world } = process;
  const planted = plant.coordinator({ network: life.network, kernels: kernelsOf(life) });
  const network = scenario.workers === 0 ? undefined : withCalls(planted.network, clock);
  const offer = offerOf(life.offer);
  // With several threads and spare memory, a single machine works on two windows at once.
  const info = { ...planted.kernels.info, threads: network ? 1 : 4 };
  return {
    machine: process.name,
    clock,
    offer,
    network: () => network,
    isSigned,
    drawNumber: () => world.rng.between(0, 2 ** 31 - 1),

    // Only texts are hashed as files.
    kernels: { ...planted.kernels, info, sha256File: async () => sha256(TEXT) },
    selfTests: build,
    sha256,
    startDigest: () => createHash('sha256'),
    multiplicationsPerSecond: async () => offer.multiplicationsPerSecond,
    cacheBytes: 0,
    totalMemoryBytes: Number.MAX_SAFE_INTEGER,
    memoryBytesMax: network ? undefined : 2 ** 32,

    dataDirectory: 'data',
    textDirectory: TEXTS,
    splitPath: (path) => ({ directory: posix.dirname(path), file: posix.basename(path) }),
    freeSpaceOf: async (directory) =>
      directory === 'data' && scenario.stream?.workersKeep === 'all'
        ? { disk: 'data', drive: 'data', freeBytes: 0, allocatedBytes: 0 }
        : undefined,
    openSource: async () => source,
    openFile: (path) => files.openFile(disk, path),
    openOutputs: async () => disk.openFor(process),
    peekOutput: (_, file) => disk.peek(process, file),
    openFolder: () => files.openOutputFolder(),
    placements: files.openPlacements(process),
    measurements: files.measurements.openFor(process),
    finished: files.openCache(true),
    store: fragments.openFor(process),

    openTemplate: () => ({ render: () => '', whyLlamaRefuses: () => undefined }),
    openTokenizer: unsupported,
    openForward: unsupported,
    sizeScratch: fakeScratchSizes,
    findCardShare: () => 1,
    readTable: unsupported,
    parseToml: unsupported,
    parseYaml: unsupported,
    spentSeconds: unsupported,
    speeds: { use: unsupported },
    withWeights: unsupported,
  };
}
