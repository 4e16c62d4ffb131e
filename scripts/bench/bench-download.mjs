// @ts-check
// Bench download: the speed of a download and of a stream from a storage that limits each connection, as the hub's does.
//   node scripts/bench/bench-download.mjs [LAYERS]        32 layers of 67 MB by default
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { load } from '../load.mjs';
import { runQuantd, scratchIn } from './bench-programs.mjs';

const HABITS = { bytesPerSecond: 8.7e6, latencyMs: 100 };
const GOAL_BYTES_PER_SECOND = 90e6;
const SAMPLE_MS = 50;

const { writeRepeatedCheckpoint } = await load('support/checkpoints/generate.ts');
const { startHub } = await load('support/hub/loopback-hub.ts');
const { directoryRepository } = await load('support/hub/repository.ts');

const scratch = scratchIn();
const source = join(scratch, 'source');
mkdirSync(source);
await writeRepeatedCheckpoint(source, {
  name: 'download',
  seed: 1,
  dtype: 'BF16',
  shards: 2,
  vocabulary: 4096,
  hidden: 2048,
  layers: `${'S'.repeat(Number(process.argv[2] ?? 32) - 1)}F`,
  heads: 16,
  kvHeads: 4,
  globalKvHeads: 2,
  headDim: 128,
  globalHeadDim: 128,
  keysAreValues: true,
  dense: 3840,
});
const repository = await directoryRepository(source);

/**
 * The speed counts from the first byte that the hub serves to the last.
 * @param {string} name @param {string[]} options
 */
async function measure(name, options) {
  const hub = await startHub(repository);
  Object.assign(hub.habits, HABITS);
  let [bytes, firstMs, lastMs] = [0, 0, 0];
  const sampler = setInterval(() => {
    const served = [...hub.served.values()].reduce((sum, each) => sum + each, 0);
    if (served === bytes) return;
    [bytes, lastMs] = [served, performance.now()];
    firstMs ||= lastMs;
  }, SAMPLE_MS);
  const folder = join(scratch, name);
  const before = process.cpuUsage();
  const args = ['quantize', repository.name, '--hub-url', hub.url, '--type', 'Q8_0', '--solo'];
  const { cpu } = await runQuantd([...args, '--out', folder, ...options], join(folder, 'data'));
  const { user, system } = process.cpuUsage(before);
  clearInterval(sampler);
  await hub.close();
  rmSync(folder, { recursive: true });
  const speed = (1000 * bytes) / (lastMs - firstMs);
  const hubCpu = (user + system) / 1e6;
  const perGigabyte = (/** @type {number} */ seconds) => ((1e9 * seconds) / bytes).toFixed(1);
  console.log(
    `${name}: ${(bytes / 1e9).toFixed(2)} GB at ${Math.round(speed / 1e6)} MB/s, over up to ${hub.mostConnections} connections;`,
    `CPU seconds per GB: quantd ${perGigabyte(cpu - hubCpu)}, the hub ${perGigabyte(hubCpu)}`,
  );
  if (speed < GOAL_BYTES_PER_SECOND) process.exitCode = 1;
}

await measure('download', []);
await measure('stream', ['--stream']);
