// @ts-check
// A program with a known serial share, on which bench-cores.mjs checks itself.
//   node scripts/bench/bench-control.mjs THREADS PARALLEL_ITEMS SERIAL_ITEMS ROUNDS
import { once } from 'node:events';
import { parentPort, Worker, workerData } from 'node:worker_threads';

// An item takes some tens of milliseconds.
const ITEM_STEPS = 20_000_000;

function runItem() {
  let state = 1;
  for (let step = 0; step < ITEM_STEPS; step++) state = (Math.imul(state, 1664525) + step) | 0;
  return state;
}

/** @param {Int32Array} left counts the items that nobody has taken */
function takeItems(left) {
  let result = 0;
  while (Atomics.sub(left, 0, 1) > 0) result ^= runItem();
  return result;
}

/** @param {string} stage */
const announce = (stage) => console.log(JSON.stringify({ type: 'progress', stage }));

if (parentPort !== null) {
  parentPort.on('message', () => parentPort?.postMessage(takeItems(workerData)));
} else {
  const [threads = 1, parallel = 0, serial = 0, rounds = 1] = process.argv.slice(2).map(Number);
  const left = new Int32Array(new SharedArrayBuffer(4));
  const team = Array.from(
    { length: threads },
    () => new Worker(new URL(import.meta.url), { workerData: left }),
  );
  /** @param {readonly Worker[]} workers @param {number} items */
  const runLoop = async (workers, items) => {
    Atomics.store(left, 0, items);
    for (const worker of workers) worker.postMessage(null);
    await Promise.all(workers.map((worker) => once(worker, 'message')));
  };
  // Each thread compiles its loop first.
  for (const worker of team) await runLoop([worker], 2);
  announce('control');
  for (let round = 0; round < rounds; round++) {
    await runLoop(team.slice(0, parallel), parallel);
    await runLoop(team.slice(0, 1), serial);
  }
  announce('exit');
  await Promise.all(team.map((worker) => worker.terminate()));
}
