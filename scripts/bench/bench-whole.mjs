// Bench, end to end: `quantd quantize --solo` beside llama.cpp's own quantizer, and six types at
// once beside one after the other. docs/benchmarks.md has the method and the results.
//   node scripts/bench/bench-whole.mjs              4.2 GB of BF16, outputs in memory and on disk
//     --smoke                                 half a GB, one row: whether the bench still runs
//     --turns=2 --only=tmpfs-warm,six         other or fewer measurements
//     --type=IQ2_XXS                          or IQ3_XXS, in place of Q4_K_M
//     --bytes=1e9                             another size of the source
//     --threads=1                             fewer than the two of both programs
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { cpus, loadavg } from 'node:os';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { comparePadded } from '../../cluster-tests/oracle/compare-gguf.ts';
import { readGguf } from '../../cluster-tests/oracle/gguf-file.ts';
import { setup } from '../setup.mjs';
import { eventsOf, hasLlama, quantizeInLlama, runQuantd, scratchIn } from './bench-programs.mjs';
import { makeGguf } from './bench-source.mjs';

const FTYPES = { Q4_K_M: 15, IQ2_XXS: 19, IQ3_XXS: 23 };
const SIX = ['Q2_K', 'Q3_K_M', 'Q4_K_M', 'Q5_K_M', 'Q6_K', 'Q8_0'];
const { values } = parseArgs({
  options: {
    smoke: { type: 'boolean' },
    type: { type: 'string', default: 'Q4_K_M' },
    turns: { type: 'string', default: '3' },
    only: { type: 'string', default: 'tmpfs-warm,tmpfs-cold,disk-warm,disk-cold,six' },
    bytes: { type: 'string', default: '4.2e9' },
    threads: { type: 'string', default: '2' },
  },
});
const small = values.smoke && { turns: 1, only: 'disk-warm', bytes: 5e8 };
const { type, turns, only, bytes, threads } = { ...values, ...small };
await setup({ dev: true });
const source = await makeGguf(scratchIn(), Number(bytes));

const sumOf = (list, of) => list.reduce((sum, one) => sum + of(one), 0);
const rounded = (_, value) => (typeof value === 'number' ? Number(value.toFixed(2)) : value);
const table = (rows) => console.table(JSON.parse(JSON.stringify(rows, rounded)));

/** Reads the source into the page cache, or takes it out. */
function setCache(cache) {
  const how = cache === 'cold' ? ['iflag=nocache', 'count=0'] : ['of=/dev/null', 'bs=4M'];
  execFileSync('dd', [`if=${source.path}`, 'status=none', ...how]);
}

/** One run of quantd, in place of the outputs of the last. A new data directory knows no digest. */
async function timeQuantd(types, cache, out, data) {
  const args = ['quantize', source.path, '--type', types.join(), '--out', out, '--name', 'bench'];
  const alike = ['--imatrix', source.imatrix.path, '--compat', 'llama-quantize'];
  rmSync(out, { recursive: true, force: true });
  setCache(cache);
  const ran = await runQuantd([...args, ...alike, '--solo', '--threads', threads], data);
  const events = eventsOf(ran);
  const digests = events.filter((event) => event.type === 'output').map(({ sha256 }) => sha256);
  return { ...ran, done: events.at(-1), digests };
}

/** The call that llama-quantize makes of the same words, with the keys that it adds itself. */
async function timeLlama(cache, output) {
  const { path, weights, datasets, chunks } = source.imatrix;
  const overrides = [
    { key: 'quantize.imatrix.file', type: 'str', value: basename(path) },
    { key: 'quantize.imatrix.dataset', type: 'str', value: datasets[0] },
    { key: 'quantize.imatrix.entries_count', type: 'int', value: weights.length },
    { key: 'quantize.imatrix.chunks_count', type: 'int', value: chunks },
  ];
  const options = { importance: weights, overrides };
  setCache(cache);
  const request = { input: source.path, output, ftype: FTYPES[type], options };
  return await quantizeInLlama(request, Number(threads));
}

/** The library is older than the tool whose header --compat writes, so their shapes are padded differently. */
async function checkLlama(ours, theirs) {
  const differences = comparePadded({ ours: await readGguf(ours), theirs: await readGguf(theirs) });
  rmSync(theirs);
  if (differences.length > 0) throw new Error(`llama.cpp differs: ${differences.join('; ')}`);
}

function checkBytes(runs, types) {
  const all = new Set(runs.flatMap(({ digests }) => digests));
  if (all.size !== types) throw new Error(`the runs made different bytes: ${[...all].join()}`);
}

/** Both programs in turns, the best of each; then what each stage of a first run costs. */
async function compare(place, cache) {
  const out = join(scratchIn(place === 'tmpfs' ? '/dev/shm' : undefined), 'out');
  const [first, again, llama] = [[], [], []];
  for (let turn = 0; turn < Number(turns); turn++) {
    const data = scratchIn();
    for (const runs of [first, again]) runs.push(await timeQuantd([type], cache, out, data));
    if (!hasLlama()) continue;
    const theirs = join(out, 'llama.gguf');
    llama.push(await timeLlama(cache, theirs));
    await checkLlama(join(out, `bench-${type}.gguf`), theirs);
  }
  checkBytes([...first, ...again], 1);
  for (const runs of [first, again, llama]) runs.sort((a, b) => a.seconds - b.seconds);
  const row = ([{ seconds, cpu } = {}]) => ({ seconds, cpu, ratio: llama[0]?.seconds / seconds });
  table({ first: row(first), again: row(again), 'llama.cpp': row(llama) });
  table(first[0].done.stages);
}

/** Six types from one run, and from a run each. */
async function compareSix() {
  const [out, data] = [scratchIn(), scratchIn()];
  const cold = await timeQuantd(SIX, 'cold', out, data);
  const warm = await timeQuantd(SIX, 'warm', out, data);
  const apart = [];
  for (const one of SIX) apart.push(await timeQuantd([one], 'cold', out, scratchIn()));
  checkBytes([cold, warm, ...apart], SIX.length);
  const stages = apart.flatMap(({ done }) => done.stages);
  const compute = sumOf(stages, (one) => one.computeThreadSeconds + one.digestThreadSeconds);
  table({
    'share of the source that was read': cold.done.sourceBytesRead / cold.done.sourceBytes,
    'six cold runs, one after the other': sumOf(apart, ({ seconds }) => seconds),
    'the sum of the six compute times': compute / Number(threads),
    'one cold run': cold.seconds,
    'one warm run with known digests': warm.seconds,
  });
}

console.log(`\n${cpus()[0].model}, ${threads} threads, ${(source.bytes / 1e9).toFixed(2)} GB`);
for (const name of only.split(',')) {
  console.log(`\n${name}, load ${loadavg()[0].toFixed(1)}`);
  await (name === 'six' ? compareSix() : compare(...name.split('-')));
}
