// @ts-check
// Bench best: CPU time, peak memory and peak disk of `quantize --best` on one thread, in each checkout in turn.
//   node scripts/bench/bench-best.mjs [SOURCE] [--type Q4_K_M] [--program CHECKOUT]… [--keep DIR]
// SOURCE is a directory; by default a generated thirtieth of Gemma 4 26B: one layer, and that share of the vocabulary.
// `npm run setup` must have run in each checkout. Linux only.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { parseArgs } from 'node:util';
import { load, root } from '../load.mjs';
import { scratchIn, timed } from './bench-programs.mjs';

const SAMPLE_MS = 2000;

const { values: options, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    type: { type: 'string', default: 'Q4_K_M' },
    program: { type: 'string', multiple: true, default: [root] },
    keep: { type: 'string' },
  },
});

/** Of the daemon that a command has started, without mapped files. @param {number | undefined} command */
function memoryBytes(command) {
  try {
    const [daemon] = readFileSync(`/proc/${command}/task/${command}/children`, 'utf8').split(' ');
    const status = readFileSync(`/proc/${daemon}/status`, 'utf8');
    return 1024 * Number(/^RssAnon:\s+(\d+)/m.exec(status)?.[1] ?? 0);
  } catch {
    // It has not started yet, or has exited.
    return 0;
  }
}

/** @param {string} folder */
function diskBytes(folder) {
  // du fails if a file is deleted while it counts.
  const command = ['-c', 'du -sB1 "$0" 2>/dev/null || true', folder];
  return Number.parseInt(execFileSync('sh', command, { encoding: 'utf8' }), 10);
}

/** @param {string} program @param {string[]} args @param {string} folder */
async function measure(program, args, folder) {
  const child = spawn(process.execPath, [join(program, 'cli/quantd'), ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  const peak = { memory: 0, disk: 0 };
  const sampler = setInterval(() => {
    peak.memory = Math.max(peak.memory, memoryBytes(child.pid));
    peak.disk = Math.max(peak.disk, diskBytes(folder));
  }, SAMPLE_MS);
  /** @type {Map<string, number>} */
  const stageSeconds = new Map();
  let [stage, lastMs] = ['starting', performance.now()];
  for await (const line of createInterface(child.stdout)) {
    const nowMs = performance.now();
    stageSeconds.set(stage, (stageSeconds.get(stage) ?? 0) + (nowMs - lastMs) / 1000);
    lastMs = nowMs;
    const event = JSON.parse(line);
    if (event.type === 'progress') stage = event.stage;
    if (event.type === 'fault') console.error(line);
  }
  const [code] = await closed;
  clearInterval(sampler);
  if (code !== 0) throw new Error(`${program} exited with ${code}`);
  return { peak, stageSeconds };
}

async function generateGemmaLayer() {
  const { writeLargeLayers } = await load('forward/large-layers.ts');
  const path = join(scratchIn(), 'model');
  await writeLargeLayers(path, false, { layers: 'F', vocabulary: 8704 });
  return path;
}

const source = positionals[0] ?? (await generateGemmaLayer());
const work = options.keep ?? scratchIn();
const gigabytes = (/** @type {number} */ bytes) => `${(bytes / 1e9).toFixed(2)} GB`;
let firstCpu;
for (const program of options.program) {
  const folder = join(work, basename(program));
  mkdirSync(folder, { recursive: true });
  const args = [
    ...['quantize', source, '--type', options.type, '--best', '--threads', '1', '--name', 'model'],
    ...['--out', join(folder, 'out'), '--data', join(folder, 'data'), '--solo', '--yes', '--json'],
  ];
  const { cpu, peak, stageSeconds } = await timed(() => measure(program, args, folder));
  firstCpu ??= cpu;
  const share = `${Math.round((100 * cpu) / firstCpu)} %`;
  const peaks = `memory ${gigabytes(peak.memory)}, disk ${gigabytes(peak.disk)}`;
  console.log(`${basename(program)}: ${Math.round(cpu)} CPU s (${share}), ${peaks}`);
  for (const [stage, seconds] of stageSeconds) console.log(`  ${stage} ${Math.round(seconds)} s`);
}
