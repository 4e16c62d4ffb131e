// Bench mixtures: times layers of the largest mixtures of experts, and computes what a release of each takes.
//   node scripts/bench/bench-mixtures.mjs [NAME]       about 3 minutes, and 3 GB of disk
//
// A layer runs on one chunk with an eighth of its experts, so that each expert gets as many tokens as in a real
// slice of 8 chunks. Sizes, memory and the times of hashing and quantizing are those of `quantd plan`
// on sparse files of the whole model. Several machines share the computing evenly, after the coordinator has sent
// their part of the source over Gigabit Ethernet and before their blocks return; a real run overlaps these.
import { rmSync } from 'node:fs';
import { availableParallelism, cpus } from 'node:os';
import { join } from 'node:path';
import { load, root } from '../load.mjs';
import { setup } from '../setup.mjs';
import { eventsOf, runQuantd, scratchIn, timed } from './bench-programs.mjs';

const POSITIONS = 512;
const SLICE_CHUNKS = 8;
const CHUNKS = 64;
// One pass through the source, one through the file.
const [SCORE_CHUNKS, SCORE_PASSES] = [16, 2];
const MACHINES = 4;
const TYPE = 'Q4_K_M';
const LINK_BYTES_PER_SECOND = 110e6;

await setup({ dev: true });
const large = await load('forward/large-layers.ts');
const { inPrecision, measuredModel, mixtures, writeSample, writeWhole } = await load(
  'forward/write-mixture.ts',
);
const { numbersOf } = await load('reference/small-layer.ts');
const scratch = scratchIn();
const threads = availableParallelism();
const addonPath = join(root, 'build/kernels/quantd.node');
const kernels = large.loadForward({ addonPath, threads, planRegisters: large.planRegisters });
const sum = (numbers) => numbers.reduce((total, each) => total + each, 0);

/** Seconds to load a layer, and to run one chunk through it. */
async function timeLayer(layer, { angles, placed }, isMeasured) {
  const loading = await timed(async () => ({
    prepared: await kernels.prepareLayer(layer, layer.weights.map(placed), angles),
  }));
  const { prepared } = loading;
  const registers = [...layer.reads, ...layer.inputs];
  const job = {
    ...{ chunks: 1, positions: POSITIONS },
    state: new Map(
      registers.map(({ register, width }) => [register, numbersOf(2, POSITIONS * width)]),
    ),
    scratch: new Uint8Array(prepared.scratchBytes(1, POSITIONS)).fill(1),
    sums: isMeasured ? new Uint8Array(large.sumsBytes(layer.statistics)) : undefined,
  };
  const { bad, seconds, cpu } = await timed(() => prepared.run(job));
  prepared.close();
  if (bad.length > 0) throw new Error('the chunk is not finite');
  const rate = (POSITIONS * layer.multiplications) / cpu / 1e9;
  console.error(
    `  loaded in ${loading.cpu.toFixed(1)} s of CPU, run in ${cpu.toFixed(1)}: ${rate.toFixed(0)} G multiplications a second`,
  );
  return { load: loading.seconds, chunk: seconds };
}

/** The mean of the sample's layers: as they are measured, and as they are scored. */
async function timeSample(mixture) {
  const experts = mixture.config[mixture.expertsKey] / SLICE_CHUNKS;
  const folder = await writeSample(mixture, experts, join(scratch, 'sample'));
  const opened = await large.openLayers(folder, POSITIONS);
  const meanOf = async ({ layers }, isMeasured) => {
    const mean = { load: 0, chunk: 0, multiplications: 0 };
    for (const [n, share] of mixture.sample.shares.entries()) {
      const { load, chunk } = await timeLayer(layers[n], opened, isMeasured);
      mean.load += share * load;
      mean.chunk += share * chunk;
      mean.multiplications += share * layers[n].multiplications;
    }
    return mean;
  };
  const measured = measuredModel(opened.forward, POSITIONS, { signed: true });
  const measuring = await meanOf(measured, true);
  const scoring = await meanOf(inPrecision('F32', opened.forward), false);
  rmSync(folder, { recursive: true });
  return { measuring, scoring };
}

async function planWhole(mixture) {
  const folder = await writeWhole(mixture, join(scratch, 'whole'));
  const { forward, sourceBytes } = await large.openLayers(folder, POSITIONS);
  const args = ['plan', folder, '--type', TYPE, '--out', join(scratch, 'out')];
  const more = ['--calibration', 'default', '--chunks', `${CHUNKS}`];
  // It fails where the disk is too small for the outputs, but only after its estimate.
  const ran = await runQuantd([...args, ...more], join(scratch, 'data')).catch((error) => error);
  const estimate = eventsOf(ran).find(({ type }) => type === 'estimate');
  if (estimate === undefined) throw new Error(ran.stdout.slice(-2000));
  return { forward, estimate, layerBytes: sourceBytes(forward.layers.at(-1).weights) };
}

/** Seconds of a release on one machine, and on several like it. */
function releaseSeconds({ forward, estimate }, { measuring, scoring }) {
  const passOf = ({ load, chunk, multiplications }, layers, chunks) => {
    const work = sum(layers.map((layer) => layer.multiplications)) / multiplications;
    // At most: only the experts are more than in the sample.
    return work * chunks * chunk + layers.length * SLICE_CHUNKS * load;
  };
  const stage = (name) => estimate.stages.find((each) => each.stage === name).seconds;
  const measure = passOf(measuring, forward.layers, CHUNKS);
  const score = SCORE_PASSES * passOf(scoring, [...forward.layers, forward.head], SCORE_CHUNKS);
  const hashing = stage('fingerprint') + stage('verify');
  const computing = measure + stage('quantize') + score;
  const sent = ((MACHINES - 1) / MACHINES) * (estimate.sourceBytes + estimate.outputBytes);
  const several = hashing + computing / MACHINES + sent / LINK_BYTES_PER_SECOND;
  return { measure, quantize: stage('quantize'), score, one: hashing + computing, several };
}

const duration = (seconds) =>
  seconds < 3600 ? `${Math.round(seconds / 60)} min` : `${(seconds / 3600).toFixed(1)} h`;
const gigabytes = (bytes) => `${(bytes / 1e9).toFixed(bytes < 1e10 ? 1 : 0)} GB`;
const perToken = ({ chunk }) => `${((1000 * chunk) / POSITIONS).toFixed(1)} ms`;
const columns = new Map();
for (const [name, mixture] of Object.entries(mixtures)) {
  if (!name.includes(process.argv[2] ?? '')) continue;
  const whole = await timed(() => planWhole(mixture));
  console.error(`${name}: planned in ${whole.seconds.toFixed(0)} s`);
  const sample = await timeSample(mixture);
  const seconds = releaseSeconds(whole, sample);
  const { sourceBytes, outputBytes, peers } = whole.estimate;
  columns.set(name, {
    source: gigabytes(sourceBytes),
    output: `${gigabytes(outputBytes)}, ${TYPE}`,
    'a token in a layer, imatrix (timed)': perToken(sample.measuring),
    'a token in a layer, score (timed)': perToken(sample.scoring),
    [`imatrix of ${CHUNKS} chunks`]: duration(seconds.measure),
    quantizing: duration(seconds.quantize),
    scoring: duration(seconds.score),
    'release on one machine': duration(seconds.one),
    [`release on ${MACHINES} machines`]: duration(seconds.several),
    'least RAM of a machine': gigabytes(peers[0].ramBytes),
    'page cache for a layer': gigabytes(whole.layerBytes),
    'disk of the coordinator': gigabytes(sourceBytes + outputBytes),
    [`disk of each of ${MACHINES - 1} workers, at most`]: gigabytes(
      (sourceBytes + outputBytes) / MACHINES,
    ),
  });
}
kernels.close();

const row = (cells) => console.log(`| ${cells.join(' | ')} |`);
const all = [...columns.values()];
console.log(`\n${cpus()[0].model}, ${kernels.isa}, ${threads} threads\n`);
row(['computed, unless timed', ...columns.keys()]);
console.log(`|${'---|'.repeat(all.length + 1)}`);
for (const figure of Object.keys(all[0])) row([figure, ...all.map((each) => each[figure])]);
