/**
 * Computes one task for another machine.
 *
 *   lease ──▶ memory ──▶ source (own store, else pulled or downloaded) ──▶ TaskRunner ──▶ answer ──▶ released
 */

import { hex } from '../../../proto/encoding/bytes.ts';
import type { Lease, SourcePiece } from '../../../proto/peer/peer-messages.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import { attestedBytes } from '../../core/plan/attestation.ts';
import { readLease } from '../../core/plan/leased-task.ts';
import type { Work } from '../../ports/index.ts';
import { allocateUncleared } from '../../util/allocate.ts';
import type { Semaphore } from '../../util/semaphore.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import type { Fetched, OriginPieces } from '../proof/origin-pieces.ts';
import type { TaskRunner } from '../quantize/task-runner.ts';
import { GramCache } from '../shared/gram-cache.ts';
import { pullChecked } from '../shared/retry.ts';
import type { Home } from './home.ts';
import { type PiecePorts, pullPiece, takePiece } from './source-pieces.ts';

export interface LeasePorts extends PiecePorts {
  readonly runner: TaskRunner;
  readonly memory: Semaphore;
  readonly origins: OriginPieces;
  /** Signs as this machine. */
  readonly sign: (message: Uint8Array) => Uint8Array;
}

/** What the leases of one run share. */
export interface LeasesOfRun {
  readonly over: AbortController;
  readonly home: Home;
  /** Weights of columns and factors of channels, by their digest. */
  readonly weights: Map<string, { bytes: number; values: Promise<Float32Array> }>;
  moments?: GramCache;
  /** The extents that wait to be pulled, by their unit. */
  readonly made: Map<Work<Lease>, ReadonlyMap<string, Uint8Array>>;
  sourceBytes: number;
}

// The coordinator decides how many weights a run has. This holds those of a few hundred matrices.
const CACHED_BYTES_MAX = 8 * 1024 * 1024;

export async function runLease(
  work: Work<Lease>,
  run: LeasesOfRun,
  ports: LeasePorts,
): Promise<void> {
  const { request: lease, signal } = work;
  const task = readLease(lease, ports.sha256);
  // The task reads the pieces of its lease, in their order.
  const used: Fetched[] = [];
  const read = async (_file: string, _offset: number, into: Uint8Array): Promise<void> => {
    const piece = lease.pieces[used.length];
    if (piece?.bytes !== into.length)
      throw new Error('the lease names no such piece of its source');
    // Without fragments, the answer has to report those of a download.
    const isChecked =
      piece.fragments.length > 0 &&
      (await run.home.readChecked(fragmentKey(ports.sha256, piece), into));
    used.push(isChecked ? piece : await readPiece(lease, piece, into, ports, signal));
  };
  const giveBack = await ports.memory.take(task.memoryBytes);
  try {
    signal.throwIfAborted();
    const inline = new Map(lease.inline?.vectors.map((bytes) => [hex(ports.sha256(bytes)), bytes]));
    const pulled = async (count: number, digest: Uint8Array | undefined) => {
      if (digest === undefined) return undefined;
      const bytes = inline.get(hex(digest));
      if (bytes?.length === count * Float32Array.BYTES_PER_ELEMENT)
        return { digest, values: new Float32Array(new Uint8Array(bytes).buffer) };
      return { digest, values: await numbersOf(lease, { digest, count }, run, ports) };
    };
    const importance = await pulled(task.columns, lease.importance);
    const factors = task.factors && {
      columns: await pulled(task.columns, lease.columnFactors),
      rows: await pulled(tensorRows(lease.shape).rowsPerSlice, lease.rowFactors),
    };
    const all = [...task.extents.keys()];
    run.moments ??= new GramCache((...gram) => gramOf(lease, ...gram, run, ports));
    const filled = await run.moments.fill({ ...task, importance, factors });
    await ports.runner.run(filled, all, { read }, signal, async (extents) => {
      const made = extents.map((each) => ({
        ...each,
        unit: task.extents[each.extent]?.unit ?? '',
      }));
      const blocks = new Map(made.map(({ unit, bytes }) => [unit, bytes]));
      run.made.set(work, blocks);
      await run.home.keep(lease, blocks);
      run.sourceBytes += task.group.sourceBytes;
      await work.answer({
        kind: 'lease',
        made,
        signature: ports.sign(attestedBytes(made)),
        fragments: lease.origin && used.flatMap(({ fragments }) => fragments),
        detour: used.find(({ detour }) => detour !== undefined)?.detour,
      });
    });
  } finally {
    run.made.delete(work);
    giveBack();
  }
}

/** It is here already if this machine has measured the layer. */
async function gramOf(
  { run, sources }: Lease,
  digest: Uint8Array,
  bytes: number,
  { over }: LeasesOfRun,
  ports: LeasePorts,
): Promise<Uint8Array> {
  const own = allocateUncleared(bytes);
  const isHere = await ports.store.read(run, hex(digest), own);
  if (isHere && hex(await ports.kernels.sha256(own)) === hex(digest)) return own;
  const blob = { kind: 'importance', run, digest, bytes } as const;
  return await pullChecked(ports, sources, blob, digest, over.signal);
}

function numbersOf(
  { run, sources }: Lease,
  { digest, count }: { readonly digest: Uint8Array; readonly count: number },
  { weights, over }: LeasesOfRun,
  ports: LeasePorts,
): Promise<Float32Array> {
  const blob = {
    kind: 'importance',
    run,
    digest,
    bytes: count * Float32Array.BYTES_PER_ELEMENT,
  } as const;
  const pull = async () =>
    new Float32Array((await pullChecked(ports, sources, blob, digest, over.signal)).buffer);
  const known = weights.get(hex(digest));
  if (known !== undefined) return known.values;
  const cached = [...weights.values()].reduce((sum, { bytes }) => sum + bytes, 0);
  if (cached > CACHED_BYTES_MAX) weights.clear();
  const values = pull();
  weights.set(hex(digest), { bytes: blob.bytes, values });
  values.catch(() => weights.delete(hex(digest)));
  return values;
}

async function readPiece(
  lease: Lease,
  piece: SourcePiece,
  into: Uint8Array,
  ports: LeasePorts,
  signal: AbortSignal,
): Promise<Fetched> {
  const { run, origin } = lease;
  if (origin !== undefined && piece.fragments.length === 0) {
    const detour = (stop: AbortSignal) => pullPiece(ports, lease, piece, into, stop);
    return await ports.origins.provide(run, origin, piece, into, detour, signal);
  }
  const isNew = await takePiece(ports, lease, piece, into, signal);
  // With an origin the coordinator stores this piece, so this machine does not store it a second time.
  if (isNew && origin === undefined)
    await ports.store.put(run, fragmentKey(ports.sha256, piece), into);
  return { fragments: piece.fragments };
}
