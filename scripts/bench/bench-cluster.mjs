// Bench of a cluster: a checkpoint through one coordinator and two workers on this machine, the
// speed of it, and how long the event loops are late while kernels use every core.
//   node scripts/bench/bench-cluster.mjs [--smoke]
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { ask, startDaemon, stopDaemons, untilMembers } from '../daemons.mjs';
import { setup } from '../setup.mjs';
import { eventsOf, runQuantd, scratchIn } from './bench-programs.mjs';
import { makeCheckpoint } from './bench-source.mjs';

// What the design allows: a daemon that computes still answers at once.
const DELAY_MS_MAX = 50;

await setup({ dev: true });
const small = process.argv.includes('--smoke');
const scratch = scratchIn(tmpdir());
const data = (name) => join(scratch, name);
const names = ['nas', 'a', 'b'];
// Each worker may use every core, so that the machine has more to do than it can.
const threads = String(availableParallelism());
try {
  const source = await makeCheckpoint(data('source'), small ? 5e8 : 4e9);
  const up = ['up', '--listen', '127.0.0.1:0', '--threads', '0'];
  const { invite } = await startDaemon('nas', up, data('nas'));
  for (const name of ['a', 'b']) {
    await startDaemon(name, ['join', invite.token, '--threads', threads], data(name));
  }
  await untilMembers(data('nas'), names.length);
  // Each answer tells of the time since the one before.
  for (const name of names) await ask(data(name), '/v1/status');
  const args = ['quantize', source.path, '--type', 'Q4_K_M', '--out', data('out')];
  const run = await runQuantd([...args, '--name', 'bench'], data('nas'));
  const done = eventsOf(run).at(-1);
  const { seconds } = done.stages.find(({ stage }) => stage === 'quantize');
  const rate = (done.sourceBytes / 1e6 / seconds).toFixed(0);
  console.log(`\nthree daemons: ${(done.sourceBytes / 1e9).toFixed(2)} GB, Q4_K_M, ${rate} MB/s`);
  console.log(`event loops, 99th percentile of the delay, at most ${DELAY_MS_MAX} ms wanted:`);
  for (const name of names) {
    const { eventLoopDelayMs } = await ask(data(name), '/v1/status');
    const verdict = eventLoopDelayMs <= DELAY_MS_MAX ? '' : '  above it';
    console.log(`  ${name.padEnd(4)} ${eventLoopDelayMs.toFixed(1).padStart(6)} ms${verdict}`);
  }
} finally {
  await stopDaemons();
}
