/**
 * Computes the tasks of a lease for another machine.
 *
 *   lease ──▶ memory ──▶ source (own store, else pulled or downloaded) ──▶ TaskRunner ──▶ answer ──▶ released
 */

import type {
  Lease,
  LeasedTask,
  MadeUnit,
  SourcePiece,
} from '../../../proto/peer/peer-messages.ts';
import { tensorRows } from '../../core/models/row-groups.ts';
import { attestedBytes } from '../../core/plan/attestation.ts';
import { readLease } from '../../core/plan/leased-task.ts';
import type { Task } from '../../core/plan/plan.ts';
import type { Work } from '../../ports/index.ts';
import { borrowBuffer } from '../../util/buffer-pool.ts';
import type { Semaphore } from '../../util/semaphore.ts';
import { fragmentKey } from '../proof/fragment-digests.ts';
import type { Fetched, OriginPieces } from '../proof/origin-pieces.ts';
import type { TaskRunner } from '../quantize/task-runner.ts';
import { GramCache } from '../shared/gram-cache.ts';
import { pullChecked } from '../shared/retry.ts';
import { isGramIntact } from '../sums/gram-checksums.ts';
import type { Home, KeptWeights } from './home.ts';
import { type PiecePorts, pullPiece, readStored, takePiece } from './source-pieces.ts';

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
  keptWeights?: KeptWeights | undefined;
  /** Weights of columns and factors of channels, by their digest. */
  readonly weights: Map<string, { bytes: number; values: Promise<Float32Array> }>;
  moments?: GramCache;
  /** The extents that wait to be pulled, by their unit. */
  readonly made: Map<Work<Lease>, ReadonlyMap<string, Uint8Array>>;
  sourceBytes: number;
}

interface LeaseContext {
  readonly lease: Lease;
  /** The vectors that came with the lease, by their digest. */
  readonly inline: ReadonlyMap<string, Uint8Array>;
  readonly run: LeasesOfRun;
  readonly ports: LeasePorts;
  readonly signal: AbortSignal;
}

interface ComputedTask {
  readonly made: readonly (MadeUnit & { readonly bytes: Uint8Array })[];
  readonly used: readonly Fetched[];
  readonly release: () => void;
}

// The coordinator decides how many weights a run has. This holds those of a few hundred matrices.
const CACHED_BYTES_MAX = 8 * 1024 * 1024;

export async function runLease(
  work: Work<Lease>,
  run: LeasesOfRun,
  ports: LeasePorts,
): Promise<void> {
  const { request: lease, signal } = work;
  const tasks = readLease(lease, ports.sha256);
  const inline = new Map(
    lease.inline?.vectors.map((bytes) => [ports.sha256(bytes).toHex(), bytes]),
  );
  const giveBack = await ports.memory.take(tasks.reduce((sum, task) => sum + task.memoryBytes, 0));
  const context = { lease, inline, run, ports, signal };
  const computing = lease.tasks.flatMap((leased, at) =>
    tasks[at] ? computeTask(tasks[at], leased, context) : [],
  );
  try {
    const results = await Promise.all(computing);
    const made = results.flatMap((result) => result.made);
    const used = results.flatMap((result) => result.used);
    run.made.set(work, new Map(made.map(({ unit, bytes }) => [unit, bytes])));
    await work.answer({
      kind: 'lease',
      made,
      signature: ports.sign(attestedBytes(made)),
      fragments: lease.origin && used.flatMap(({ fragments }) => fragments),
      detour: used.find(({ detour }) => detour !== undefined)?.detour,
    });
  } finally {
    run.made.delete(work);
    // If one task has failed, the others may still be using their memory.
    await Promise.allSettled(computing.map(async (result) => (await result).release()));
    giveBack();
  }
}

async function computeTask(
  task: Task,
  leased: LeasedTask,
  context: LeaseContext,
): Promise<ComputedTask> {
  const { lease, run, ports, signal } = context;
  signal.throwIfAborted();
  // The task reads its pieces in their order.
  const used: Fetched[] = [];
  const read = async (_file: string, _offset: number, into: Uint8Array): Promise<void> => {
    const piece = leased.pieces[used.length];
    if (piece?.bytes !== into.length)
      throw new Error('the lease names no such piece of its source');
    // If the lease has no fragment digests, the reply must supply them.
    const isChecked = piece.fragments.length > 0 && (await readAtHome(piece, into, context));
    used.push(isChecked ? piece : await readPiece(lease, piece, into, ports, signal));
  };
  const filled = await loadValues(task, context);
  const all = [...task.extents.keys()];
  run.moments ??= new GramCache((...gram) => gramOf(lease, ...gram, run, ports));
  const { extents, release } = await run.moments.use(filled, (withGram) =>
    ports.runner.compute(withGram, all, { read }, signal),
  );
  const made = extents.map((each) => ({ ...each, unit: task.extents[each.extent]?.unit ?? '' }));
  const home = leased.keep?.outlastsWindow ? run.keptWeights?.home : run.home;
  await home?.keep(leased, new Map(made.map(({ unit, bytes }) => [unit, bytes])));
  run.sourceBytes += task.group.sourceBytes;
  return { made, used, release };
}

async function readAtHome(
  piece: SourcePiece,
  into: Uint8Array,
  { run: { home, keptWeights }, ports }: LeaseContext,
): Promise<boolean> {
  const key = fragmentKey(ports.sha256, piece);
  if (await home.readChecked(key, into)) return true;
  if (keptWeights === undefined) return false;
  const kept = keptWeights.home;
  return (await kept.readChecked(key, into)) || (await readStored(ports, kept.run, piece, into));
}

/** Loads the task's importance, means and scale factors. */
async function loadValues(task: Task, { lease, inline, run, ports }: LeaseContext): Promise<Task> {
  const load = async (count: number, digest: Uint8Array | undefined) => {
    if (digest === undefined) return undefined;
    const bytes = inline.get(digest.toHex());
    if (bytes?.length === count * Float32Array.BYTES_PER_ELEMENT)
      return { digest, values: new Float32Array(new Uint8Array(bytes).buffer) };
    return { digest, values: await numbersOf(lease, { digest, count }, run, ports) };
  };
  const importance = await load(task.columns, task.importance?.digest);
  const means = await load(task.columns, task.means?.digest);
  const factors = task.factors && {
    columns: await load(task.columns, task.factors.columns?.digest),
    rows: await load(tensorRows(task.tensor.shape).rowsPerSlice, task.factors.rows?.digest),
  };
  return { ...task, importance, means, factors };
}

/** It is here already if this machine has measured the layer. */
async function gramOf(
  { run, sources }: Lease,
  digest: Uint8Array,
  bytes: number,
  { over }: LeasesOfRun,
  ports: LeasePorts,
): Promise<Uint8Array> {
  const own = borrowBuffer(bytes);
  const isHere = await ports.store.read(run, digest.toHex(), own);
  if (isHere && (await isGramIntact(digest.toHex(), own, ports.kernels))) return own;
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
  const known = weights.get(digest.toHex());
  if (known !== undefined) return known.values;
  const cached = [...weights.values()].reduce((sum, { bytes }) => sum + bytes, 0);
  if (cached > CACHED_BYTES_MAX) weights.clear();
  const values = pull();
  weights.set(digest.toHex(), { bytes: blob.bytes, values });
  values.catch(() => weights.delete(digest.toHex()));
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
