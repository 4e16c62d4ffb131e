// Bench tasks: how many tasks GGUFs solve in llama.cpp, compared task by task with the first file.
// DIR keeps every result, so the same command resumes, and another baseline needs no new run.
//   node scripts/bench/bench-tasks.mjs ORIGINAL.gguf FILE… --tasks FILE.jsonl --work DIR
//     --count N      the size of the subset (default: all tasks)
//     --parallel N   how many answers are generated at a time; each has a KV cache of 1024 tokens (default: 16)
//     --threads N
// @ts-check
import { availableParallelism } from 'node:os';
import { parseArgs } from 'node:util';
import { load } from '../load.mjs';
import { hasLlama } from './bench-programs.mjs';

const { values, positionals: models } = parseArgs({
  allowPositionals: true,
  options: {
    tasks: { type: 'string' },
    work: { type: 'string' },
    count: { type: 'string' },
    parallel: { type: 'string', default: '16' },
    threads: { type: 'string', default: String(availableParallelism()) },
  },
});
if (models.length === 0 || values.tasks === undefined || values.work === undefined) {
  console.error('usage: bench-tasks.mjs ORIGINAL.gguf FILE… --tasks FILE.jsonl --work DIR');
  process.exit(2);
}
if (!hasLlama()) process.exit(3);

const { openModel } = await import('./bench-llama.mjs');
/** @type {typeof import('../../cluster-tests/tasks/compare-models.ts')} */
const { compareModels } = await load('tasks/compare-models.ts');
const lines = compareModels({
  models,
  taskFile: values.tasks,
  taskCount: values.count === undefined ? undefined : Number(values.count),
  workFolder: values.work,
  parallel: Number(values.parallel),
  openModel: (file, context) => openModel(file, Number(values.threads), context),
});
for await (const line of lines) console.log(line);
