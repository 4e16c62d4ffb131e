/**
 * Reuses large buffers. A new one costs a page fault for each of its pages, and about every 100 MB of them a full
 * garbage collection.
 *
 * Idle buffers beyond a limit, or that nobody has asked for lately, are left to the garbage collector. Until it has
 * freed them, they can still be lent.
 */

import { allocateUncleared } from './allocate.ts';

interface Idle {
  readonly bytes: number;
  readonly buffer: WeakRef<ArrayBuffer>;
  /** Keeps it from being collected. */
  held: ArrayBuffer | undefined;
  /** Whether it was already idle at the last sweep. */
  isOld: boolean;
}

// The Gram matrices of a layer with many experts.
const IDLE_MAX = 256;
// A small request must not take the buffer that the next large one needs.
const SIZE_RATIO_MAX = 1.5;
// About as long as a window of a large model takes on a slow machine.
const SWEEP_MS = 20_000;
// V8 counts a transfer as an allocation, so only small buffers can afford it.
const DETACHED_BYTES_MAX = 1024 * 1024;

/** The most recently returned first. */
const idle: Idle[] = [];
/** The views that have been lent, and not returned. */
const loans = new WeakSet<Uint8Array>();
let heldBytesMax = 0;
let isSweepDue = false;

export function limitIdleBuffers(bytes: number): void {
  heldBytesMax = bytes;
}

/** Its bytes are undefined. The view may be shorter than its buffer. */
export function borrowBuffer(bytes: number): Uint8Array<ArrayBuffer> {
  return lend(takeIdle(bytes) ?? allocateUncleared(bytes).buffer, bytes);
}

export function borrowZeros(bytes: number): Uint8Array<ArrayBuffer> {
  const used = takeIdle(bytes);
  return used === undefined ? lend(new ArrayBuffer(bytes), bytes) : lend(used, bytes).fill(0);
}

/**
 * Ends a loan, when no read or kernel call uses the buffer any more. Does nothing with any other view. A small buffer
 * is detached, so that tests with tiny models find a use that comes too late.
 */
export function returnBuffer(view: Uint8Array): void {
  if (!loans.delete(view)) return;
  const own = view.buffer as ArrayBuffer;
  const bytes = own.byteLength;
  const held = bytes <= DETACHED_BYTES_MAX ? own.transfer() : own;
  idle.unshift({ bytes, buffer: new WeakRef(held), held, isOld: false });
  idle.splice(IDLE_MAX);
  let heldBytes = 0;
  for (const each of idle) {
    if (heldBytes + each.bytes > heldBytesMax) each.held = undefined;
    else if (each.held !== undefined) heldBytes += each.bytes;
  }
  sweepLater();
}

/** Takes over a loan, so that its borrower's `returnBuffer` does nothing. */
export function takeOverBuffer(view: Uint8Array): Uint8Array {
  return loans.delete(view) ? lend(view.buffer as ArrayBuffer, view.length) : view;
}

/** Lets the garbage collector free all idle buffers. */
export function dropIdleBuffers(): void {
  idle.length = 0;
}

function lend(buffer: ArrayBuffer, bytes: number): Uint8Array<ArrayBuffer> {
  const view = new Uint8Array(buffer, 0, bytes);
  loans.add(view);
  return view;
}

/** The smallest one that fits. */
function takeIdle(bytes: number): ArrayBuffer | undefined {
  const fitting = idle.filter(
    (each) => bytes <= each.bytes && each.bytes <= SIZE_RATIO_MAX * bytes,
  );
  for (const each of fitting.sort((a, b) => a.bytes - b.bytes)) {
    idle.splice(idle.indexOf(each), 1);
    const buffer = each.buffer.deref();
    if (buffer !== undefined) return buffer;
  }
  return undefined;
}

function sweep(): void {
  for (const each of idle) {
    if (each.isOld) each.held = undefined;
    each.isOld = true;
  }
  isSweepDue = false;
  sweepLater();
}

function sweepLater(): void {
  if (isSweepDue || idle.every(({ held }) => held === undefined)) return;
  isSweepDue = true;
  setTimeout(sweep, SWEEP_MS).unref();
}
