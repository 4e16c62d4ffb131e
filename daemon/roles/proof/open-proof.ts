/**
 * Decides whether machines download their parts of a repository themselves, and prepares that.
 *
 *   plan, source, machines ──▶ openProof ──▶ SourceProof; undefined: download the whole source here
 *
 * A run may have started that way and continue alone or from a directory. Then settleSource compares what was
 * made with the source as it is now. Read next: source-proof.ts.
 */

import type { RunId, SourceOrigin } from '../../../proto/peer/peer-messages.ts';
import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import type { Sha256 } from '../../core/ids/unit-id.ts';
import { ROW_GROUP_BYTES_MAX } from '../../core/models/row-groups.ts';
import {
  type FilePiece,
  type FileSegment,
  fileSegments,
  sourcePieces,
  taskPieces,
} from '../../core/plan/file-segments.ts';
import type { Plan } from '../../core/plan/plan.ts';
import type {
  Clock,
  DurableFiles,
  DurableFolders,
  FragmentStore,
  Network,
  Source,
} from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import type { DescribedSource } from '../inputs/describe-source.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import type { OutputAssembler } from '../outputs/output-assembler.ts';
import { isWorking } from '../shared/offers.ts';
import type { Progress } from '../shared/progress.ts';
import type { FileChains } from './file-chains.ts';
import { FragmentDigests } from './fragment-digests.ts';
import {
  isSameFragments,
  OriginPieces,
  type OriginReader,
  type PieceHasher,
} from './origin-pieces.ts';
import { PieceRecords } from './piece-records.ts';
import { keepRight } from './proven-extents.ts';
import { SourceProof } from './source-proof.ts';

export interface ProofPorts {
  readonly kernels: PieceHasher;
  readonly sha256: Sha256;
  readonly clock: Clock;
  readonly store: FragmentStore | undefined;
  /** Small files in the data directory. */
  readonly measurements: Pick<DurableFolders, 'open'>;
}

export interface ProvenRun {
  readonly request: { readonly keepSource?: boolean | undefined };
  readonly plan: Plan;
  readonly described: Pick<DescribedSource, 'model' | 'encoders' | 'files'>;
  readonly source: Source;
  readonly network: Network | undefined;
  readonly run: RunId;
  /** The id of its outputs, whatever importance matrix they have. */
  readonly release: RunId;
  readonly assemblers: readonly OutputAssembler[];
  /** Whether every extent exists. */
  readonly isMade: boolean;
  /** The closed chains of a measurement whose machines have downloaded the weights themselves. */
  readonly chains?: FileChains;
}

/**
 * Downloads the whole source, or prepares the download of each machine's own part.
 * @returns undefined if the whole source is here
 */
export async function provideSource(
  proven: ProvenRun,
  ports: ProofPorts,
  { progress, drain }: { readonly progress: Progress; readonly drain: AbortSignal },
): Promise<SourceProof | undefined> {
  const { assemblers, isMade, release, chains } = proven;
  if (assemblers.every(({ isSealed }) => isSealed)) {
    // An earlier run may have been interrupted while it scored them.
    await (await openFiles(release, ports)).drop();
    return undefined;
  }
  if (chains !== undefined) return await goOnWith(chains, proven, ports);
  // Everything is made. The source is needed only if it still has to be proven.
  const files = await openFiles(release, ports);
  if (isMade && (await files.list()).length === 0) {
    await files.drop();
    return undefined;
  }
  const proof = await openProof(proven, ports);
  if (proof !== undefined) return proof;
  await fetchSource(proven.source, proven.described, progress, drain);
  await settleSource(proven, ports);
  return undefined;
}

/** Compares earlier extents with what has been proven since, as with a local source. */
async function goOnWith(
  chains: FileChains,
  proven: ProvenRun,
  ports: ProofPorts,
): Promise<SourceProof> {
  const { plan } = proven;
  for (const piece of [...sourcePieces(plan).values()].flat()) {
    assert(chains.has(piece), `${piece.file} is proven as it is cut`);
  }
  await settle(proven, ports, async (piece) => chains.records.get(piece)?.fragments);
  return new SourceProof(plan, chains);
}

/**
 * The proof for machines that download their own parts; undefined if there is no other machine, the whole
 * source is here, or it has to stay here.
 */
async function openProof(proven: ProvenRun, ports: ProofPorts): Promise<SourceProof | undefined> {
  const { request, plan, source, network, run, release } = proven;
  const { store, sha256, clock, kernels } = ports;
  const files = sourcePieces(plan);
  const shared = await sharedOf({ request, source, network, store }, [...files.keys()]);
  if (shared === undefined) return undefined;
  const segments = segmentsOf(files, proven.described.files);
  if (segments === undefined) return undefined;
  const records = await PieceRecords.open(await openFiles(release, ports), sha256, clock);
  await records.begin();
  return SourceProof.begin({
    run,
    plan,
    segments,
    records,
    sha256,
    hasher: kernels,
    ...shared,
    pieces: ownPieces(shared, { sha256, clock, kernels }),
  });
}

interface Shared {
  readonly origin: SourceOrigin;
  readonly reader: OriginReader;
  readonly network: Network;
  readonly store: FragmentStore;
}

/**
 * What the proof needs of source and network; undefined if there is no other machine, all files
 * are here, or they have to stay here.
 */
export async function sharedOf(
  wanted: Pick<ProvenRun, 'request' | 'source' | 'network'> & Pick<ProofPorts, 'store'>,
  files: readonly string[],
): Promise<Shared | undefined> {
  const { request, source, network, store } = wanted;
  const { remote } = source;
  if (remote === undefined || network === undefined || store === undefined) return undefined;
  if (remote.ignoresRanges) return undefined;
  // No hub has the rows of a merged source.
  if (source.merged !== undefined) return undefined;
  if (request.keepSource === true || !network.peers().some(isWorking)) return undefined;
  if ((await remote.missingBytes(files)) === 0) return undefined;
  const reader: OriginReader = {
    read: ({ file }, offset, into, signal) => remote.readUnverified(file, offset, into, signal),
  };
  const { hubUrl, repository, commit } = remote;
  return { origin: { hubUrl, repository, commit }, reader, network, store };
}

/** Downloads the pieces of this machine's own runs, with its user's token. */
export function ownPieces(
  { store, reader }: Shared,
  { sha256, clock, kernels }: Pick<ProofPorts, 'sha256' | 'clock' | 'kernels'>,
): OriginPieces {
  const openOrigin = async (): Promise<OriginReader> => reader;
  return new OriginPieces({ store, hasher: kernels, sha256, clock, openOrigin });
}

/** With the whole, verified source here, recomputes what an earlier run made from other bytes. */
export async function settleSource(proven: ProvenRun, ports: ProofPorts): Promise<void> {
  const fragments = new FragmentDigests(proven.source, ports.kernels);
  await settle(proven, ports, (piece) => fragments.of(piece));
}

/** @param fragmentsOf the proven fragments of a piece, as far as they are known */
async function settle(
  proven: ProvenRun,
  ports: ProofPorts,
  fragmentsOf: (piece: FilePiece) => Promise<readonly Uint8Array[] | undefined>,
): Promise<void> {
  const { plan, release, assemblers } = proven;
  const files = await openFiles(release, ports);
  if ((await files.list()).length > 0) {
    const records = await PieceRecords.open(files, ports.sha256, ports.clock);
    const isRight = async (piece: FilePiece): Promise<boolean> => {
      const used = records.get(piece)?.fragments;
      const right = used && (await fragmentsOf(piece));
      return used !== undefined && right !== undefined && isSameFragments(used, right);
    };
    const right = new Set<number>();
    for (const task of plan.tasks.keys()) {
      const pieces = taskPieces(plan, task);
      let isTaskRight = true;
      for (const piece of pieces) isTaskRight = isTaskRight && (await isRight(piece));
      if (isTaskRight) right.add(task);
    }
    for (const [output, assembler] of assemblers.entries()) {
      const extents = plan.outputs[output]?.extents;
      keepRight(assembler, assembler.storedExtents(), (extent) =>
        right.has(extents?.[extent]?.task ?? -1),
      );
    }
  }
  await files.drop();
}

/**
 * Every byte of the files, in pieces and the gaps between them.
 * @returns undefined if no chain can prove them
 */
export function segmentsOf(
  files: ReadonlyMap<string, readonly FilePiece[]>,
  all: readonly SourceFile[],
): Map<string, readonly FileSegment[]> | undefined {
  const segments = new Map<string, readonly FileSegment[]>();
  for (const [file, pieces] of files) {
    const bytes = all.find((each) => each.file === file)?.bytes;
    const found =
      bytes === undefined ? undefined : fileSegments(pieces, bytes, ROW_GROUP_BYTES_MAX);
    if (found === undefined) return undefined;
    segments.set(file, found);
  }
  return segments;
}

function openFiles(release: RunId, { sha256, measurements }: ProofPorts): Promise<DurableFiles> {
  return measurements.open(sha256(new TextEncoder().encode(`pieces of ${release}`)).toHex());
}
