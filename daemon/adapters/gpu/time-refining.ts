/** Times the refining of the same rows on a graphics card and on the CPU. */

import type { Kernels, QuantizeJob } from '../../ports/index.ts';
import type { NativeCard, Speeds } from './card-process.ts';

// Q4_K, and the width that core/schedule/devices.ts assumes.
const TYPE = { id: 12, rowBytes: 288 };
const COLUMNS = 512;
const JOB_ROWS = 128;
const SOURCE_BYTES: number = 2 * JOB_ROWS * COLUMNS;
// A card has a thread for each row, and the largest batch has about the rows of a layer.
const BATCH_JOBS = [1, 4, 16, 64, 256];
// A card is full when four times the rows gain less than this.
const GAIN_MIN = 1.5;

/** In source bytes a second. @throws CardFailure */
export async function timeRefining(
  card: Pick<NativeCard, 'refine'>,
  cpu: Pick<Kernels, 'info' | 'quantize'>,
): Promise<Speeds> {
  const shared = makeRows();
  const speedOf = async (count: number, run: (jobs: QuantizeJob[]) => Promise<boolean[]>) => {
    const jobs = Array.from({ length: count }, () => {
      const into = new Uint8Array(JOB_ROWS * TYPE.rowBytes);
      return { ...shared, targets: [{ type: TYPE.id, isRefined: true, into }] };
    });
    const startMs = performance.now();
    const areMade = await run(jobs);
    return areMade.includes(false)
      ? 0
      : (1000 * count * SOURCE_BYTES) / (performance.now() - startMs);
  };
  let gpu = 0;
  for (const count of BATCH_JOBS) {
    const speed = await speedOf(count, (jobs) => card.refine(jobs));
    const isFull = speed <= GAIN_MIN * gpu;
    gpu = Math.max(gpu, speed);
    if (isFull) break;
  }
  const onCpu = (jobs: QuantizeJob[]) =>
    Promise.all(jobs.map(async (job) => (await cpu.quantize(job)).ok));
  return { gpu, cpu: await speedOf(cpu.info.threads, onCpu) };
}

function makeRows(): Omit<QuantizeJob, 'targets'> {
  // BF16 numbers of both signs between 2^-7 and 2, like weights.
  const weights = Uint16Array.from(
    { length: JOB_ROWS * COLUMNS },
    (_, at) => 0x3c00 | ((Math.imul(at * at, 0x9e37_79b1) >>> 16) & 0x83ff),
  );
  return {
    source: new Uint8Array(weights.buffer),
    element: 'BF16',
    rows: JOB_ROWS,
    columns: COLUMNS,
    importance: new Float32Array(COLUMNS).fill(1),
    moments: new Uint8Array(2 * COLUMNS * COLUMNS).fill(0x3c),
  };
}
