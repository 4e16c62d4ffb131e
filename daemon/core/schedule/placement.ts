/**
 * Assigns tasks to peers, so that source bytes are sent once and all peers finish together.
 *
 *   tasks + peers (speed, space) ──▶ placeTasks ──▶ the peer of each task  (read next: schedule.ts)
 *
 * A layer stays whole, because a peer that has a layer can later run it; consecutive layers go to one peer.
 * Tensors outside of layers (embeddings, norms, the output matrix) are spread by row groups, and even out the
 * differences that whole layers leave.
 */

import type { Task } from '../plan/plan.ts';

interface PlacedPeer {
  readonly peer: string;
  /** Work per time, in any unit; with 0 a peer gets nothing. */
  readonly speed: number;
  /** Source bytes that it may get now. */
  readonly spaceBytes: number;
}

// A machine in use measures its own speed no better than this: two peers whose speeds differ
// by less get equal shares, so that equal machines have equal parts of the model.
const SPEED_NOISE = 1.5;

/** The layer that a tensor of a GGUF belongs to; undefined for tensors outside of layers. */
export function layerOf(tensor: string): number | undefined {
  const number = /^blk\.(\d{1,6})\./.exec(tensor)?.[1];
  return number === undefined ? undefined : Number(number);
}

/** Speeds above 0; those within the noise of the highest are set to it. */
export function levelSpeeds(speeds: readonly number[]): number[] {
  const fastest = Math.max(...speeds);
  return speeds.map((speed) => (fastest / speed < SPEED_NOISE ? fastest : speed));
}

interface Share {
  readonly peer: string;
  readonly targetBytes: number;
  readonly spaceBytes: number;
  bytes: number;
}

/**
 * The peer for each of the tasks `waiting` (indexes into `tasks`), in source order. Tasks for which no peer has
 * space are absent.
 */
export function placeTasks(
  tasks: readonly Task[],
  waiting: readonly number[],
  peers: readonly PlacedPeer[],
): Map<number, string> {
  const bytesOf = (task: number): number => tasks[task]?.group.sourceBytes ?? 0;
  const sum = (group: readonly number[]): number =>
    group.reduce((total, task) => total + bytesOf(task), 0);
  const shares = sharesOf(peers, sum(waiting));
  const placed = new Map<number, string>();
  const place = (task: number, share: Share): void => {
    placed.set(task, share.peer);
    share.bytes += bytesOf(task);
  };
  const { layers, others } = groupByLayer(tasks, waiting);
  const left: number[] = [...others];
  const layerBytes = layers.reduce((total, layer) => total + sum(layer), 0);
  let start = 0;
  for (const layer of layers) {
    const bytes = sum(layer);
    const share = shareAt(shares, (start + bytes / 2) / layerBytes, bytes);
    start += bytes;
    // If a layer fits nowhere as a whole, its row groups may still fit.
    if (share === undefined) left.push(...layer);
    else for (const task of layer) place(task, share);
  }
  for (const task of left) {
    const share = emptiest(shares, bytesOf(task));
    if (share !== undefined) place(task, share);
  }
  return placed;
}

function sharesOf(peers: readonly PlacedPeer[], totalBytes: number): Share[] {
  // After the coordinator, sorted by id, not by who connected first: a resumed run gives each the source that
  // it has.
  const others = peers.slice(1).sort((a, b) => (a.peer < b.peer ? -1 : 1));
  const working = [...peers.slice(0, 1), ...others].filter(({ speed }) => speed > 0);
  const weights = levelSpeeds(working.map(({ speed }) => speed));
  const total = weights.reduce((sum, weight) => sum + weight, 0);
  return working.map(({ peer, spaceBytes }, index) => ({
    peer,
    spaceBytes,
    targetBytes: Math.min(spaceBytes, (totalBytes * (weights[index] ?? 0)) / total),
    bytes: 0,
  }));
}

/** Layers in ascending order, each with its tasks; then the tasks outside of layers. */
function groupByLayer(
  tasks: readonly Task[],
  waiting: readonly number[],
): { layers: number[][]; others: number[] } {
  const byLayer = new Map<number, number[]>();
  const others: number[] = [];
  for (const task of waiting) {
    const layer = layerOf(tasks[task]?.tensor.name ?? '');
    if (layer === undefined) {
      others.push(task);
      continue;
    }
    const group = byLayer.get(layer) ?? [];
    group.push(task);
    byLayer.set(layer, group);
  }
  const layers = [...byLayer].sort(([a], [b]) => a - b).map(([, group]) => group);
  return { layers, others };
}

/**
 * The share for a layer whose middle is at `middle` (0 to 1) of all layers: the one that covers this point, so
 * that no share exceeds its target by more than a layer. If it has no space, the nearest share after it,
 * otherwise before it.
 */
function shareAt(shares: readonly Share[], middle: number, bytes: number): Share | undefined {
  const total = shares.reduce((sum, { targetBytes }) => sum + targetBytes, 0);
  let end = 0;
  const at = shares.findIndex(({ targetBytes }) => {
    end += targetBytes;
    return middle * total < end;
  });
  const fits = (share: Share): boolean => share.bytes + bytes <= share.spaceBytes;
  return shares.slice(Math.max(0, at)).find(fits) ?? shares.findLast(fits);
}

/** Among the shares with space for this many bytes, the one that is furthest below its target. */
function emptiest(shares: readonly Share[], bytes: number): Share | undefined {
  let best: Share | undefined;
  for (const share of shares) {
    if (share.bytes + bytes > share.spaceBytes) continue;
    const lack = share.targetBytes - share.bytes;
    if (best === undefined || lack > best.targetBytes - best.bytes) best = share;
  }
  return best;
}
