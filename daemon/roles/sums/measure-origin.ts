/**
 * Opens a measurement in which each machine downloads its weights from the repository itself.
 *
 *   pieces of the layers, and the others that the run reads ──▶ FileChains; undefined if all are here
 *
 * Each machine downloads the weights of its layers. This one downloads the embeddings, and the tensors outside
 * of layers if outputs need them. The run's id is drawn when its records are created, so every message with
 * that id refers to bytes that these records cover. Read next: file-chains.ts, open-proof.ts.
 */

import type { SourceFile } from '../../core/checkpoint/checkpoint.ts';
import { type Field, runId } from '../../core/ids/unit-id.ts';
import { type FilePiece, pieceKey, piecesByFile } from '../../core/plan/file-segments.ts';
import type { DurableFiles, Network, Source } from '../../ports/index.ts';
import { FileChains } from '../proof/file-chains.ts';
import { FragmentDigests } from '../proof/fragment-digests.ts';
import { ownPieces, type ProofPorts, segmentsOf, sharedOf } from '../proof/open-proof.ts';
import { isSameFragments } from '../proof/origin-pieces.ts';
import { PieceRecords } from '../proof/piece-records.ts';
import { recordsId } from './sums-folders.ts';
import type { SumsStore } from './sums-store.ts';

interface MeasureOriginPorts extends ProofPorts {
  readonly network: Network | undefined;
  /** Returns a new random number below 2^31. */
  readonly drawNumber: () => number;
}

interface MeasuredPieces {
  /** The folder of the sums, whatever the matrix is for. */
  readonly id: string;
  /** The inputs of the run's id, besides the id of its records. */
  readonly fields: readonly Field[];
  readonly source: Source;
  readonly files: readonly SourceFile[];
  readonly fileDigests: ReadonlyMap<string, string>;
  readonly keepSource: boolean;
  /** The pieces of each layer, with the head if it is measured. */
  readonly layers: readonly (readonly FilePiece[])[];
  /** The pieces of the embeddings. */
  readonly embedding: readonly FilePiece[];
  /** All pieces that outputs need, if there are outputs; those of layers and embeddings included. */
  readonly all: readonly FilePiece[];
  /** The sums that are measured already. */
  readonly store: Pick<SumsStore, 'list' | 'clear'>;
}

/**
 * Prepares the download of each machine's own part.
 * @returns undefined if the whole source is here, or has to come here
 */
export async function openMeasuredChains(
  wanted: MeasuredPieces,
  ports: MeasureOriginPorts,
): Promise<FileChains | undefined> {
  const { source, keepSource, layers, embedding, all, files, fileDigests } = wanted;
  const { sha256, clock, kernels } = ports;
  const pieces = piecesByFile([...layers.flat(), ...embedding, ...all]);
  const sharing = { request: { keepSource }, source, network: ports.network, store: ports.store };
  const shared = await sharedOf(sharing, [...pieces.keys()]);
  const segments = segmentsOf(pieces, files);
  if (shared === undefined || segments === undefined) return undefined;
  const recorded = await openRecords(wanted, ports);
  const ofLayers = new Set(layers.flat().map(pieceKey));
  const others = all.map(pieceKey).filter((key) => !ofLayers.has(key));
  return new FileChains({
    segments,
    fileDigests,
    sha256,
    hasher: kernels,
    ...shared,
    run: runId(sha256, [...wanted.fields, recorded.name]),
    records: recorded.records,
    pieces: ownPieces(shared, { sha256, clock, kernels }),
    own: new Set([...embedding.map(pieceKey), ...others]),
    dropMade: () => wanted.store.clear(),
  });
}

/** With the whole, verified source here, deletes sums that an earlier run made from other bytes. */
export async function settleSums(wanted: MeasuredPieces, ports: ProofPorts): Promise<void> {
  const files = await recordFiles(wanted.id, ports);
  if ((await files.list()).length > 0) {
    const records = await PieceRecords.open(files, ports.sha256, ports.clock);
    const fragments = new FragmentDigests(wanted.source, ports.kernels);
    for (const piece of usedFor(wanted)) {
      const used = records.get(piece)?.fragments;
      if (used !== undefined && isSameFragments(used, await fragments.of(piece))) continue;
      await wanted.store.clear();
      break;
    }
  }
  await files.drop();
}

/** Whether any layer was run on weights that machines have downloaded themselves, now or earlier. */
export function isRunOn({ records }: FileChains, { layers }: MeasuredPieces): boolean {
  return layers.some((pieces) => pieces.some((piece) => records.get(piece) !== undefined));
}

/** The pieces behind the stored sums: all layers up to theirs, and the embeddings. */
function usedFor({ store, layers, embedding }: MeasuredPieces): FilePiece[] {
  const stored = store.list();
  if (stored.length === 0) return [];
  const last = stored.reduce((most, { layer }) => Math.max(most, layer), 0);
  return [...embedding, ...layers.slice(0, last + 1).flat()];
}

interface Recorded {
  readonly records: PieceRecords;
  /** Drawn when the records were created. */
  readonly name: string;
}

/**
 * The records of an earlier process, if they cover all sums. Sums without any records were made from a
 * complete local source.
 */
async function openRecords(wanted: MeasuredPieces, ports: MeasureOriginPorts): Promise<Recorded> {
  const { sha256, clock } = ports;
  const nameFile = sha256(new TextEncoder().encode('name of the run')).toHex();
  const files = await recordFiles(wanted.id, ports);
  const before = await files.list();
  if (before.length > 0) {
    const records = await PieceRecords.open(files, sha256, clock);
    const name = await files.read(nameFile);
    const isKnown = usedFor(wanted).every((piece) => records.get(piece) !== undefined);
    if (name !== undefined && isKnown) return { records, name: new TextDecoder().decode(name) };
    // The sums go first: only the records say from which bytes they were made.
    await wanted.store.clear();
    for (const each of before) await files.remove(each);
  }
  const name = String(ports.drawNumber());
  await files.write(nameFile, new TextEncoder().encode(name));
  return { records: await PieceRecords.open(files, sha256, clock), name };
}

function recordFiles(id: string, { sha256, measurements }: ProofPorts): Promise<DurableFiles> {
  return measurements.open(recordsId(sha256, id));
}
