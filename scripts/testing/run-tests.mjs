// Runs test files in two vitest processes at once, and reports their times.
//   files ──▶ runTests ──▶ a summary, and build/test-times.tsv or build/long-test-times.tsv
// @ts-check
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { REPORT_FD } from './test-report.mjs';

/** @typedef {import('./test-report.mjs').FileResult} FileResult */

const root = fileURLToPath(new URL('../..', import.meta.url));
const vitest = join(root, 'node_modules', 'vitest', 'vitest.mjs');
const SLOW_FILE_SECONDS = 5;
const SLOW_TEST_SECONDS = 1;
const ERRORS_MAX = 3;
const ERROR_CHARACTERS_MAX = 600;
// Tests that often wait get a worker beside the two that keep the cores busy.
const LANES = [
  ['--project=waiting', '--maxWorkers=1'],
  ['--project=!waiting', '--maxWorkers=2'],
];

/**
 * @param {string[]} files
 * @param {'long' | '!long'} tags
 * @param {object} [options]
 * @param {string[][]} [options.lanes] the options of each vitest process
 */
export async function runTests(files, tags, { lanes = LANES } = {}) {
  if (!existsSync(vitest)) {
    console.error('packages are missing; install them: npm ci');
    process.exit(3);
  }
  // Without a file, vitest would run all of them.
  if (files.length === 0) return { hasPassed: true, results: [] };
  const args = [`--tags-filter=${tags}`, ...files];
  const runs = await Promise.all(lanes.map((lane) => runLane([...lane, ...args])));
  const results = runs.flatMap((run) => run.results).sort((a, b) => b.seconds - a.seconds);
  writeTimes(results, tags === 'long' ? 'long-test-times.tsv' : 'test-times.tsv');
  printSummary(results);
  return { hasPassed: results.length > 0 && runs.every(({ status }) => status === 0), results };
}

/** @param {string[]} args */
async function runLane(args) {
  const reporters = ['--reporter=default', '--reporter=./scripts/testing/test-report.mjs'];
  const child = spawn(
    process.execPath,
    [vitest, 'run', '--passWithNoTests', ...reporters, ...args],
    {
      cwd: root,
      // On a terminal, each process would redraw the other's lines.
      stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
      // npm's warnings would hide the failures.
      env: { ...process.env, npm_config_loglevel: 'error' },
    },
  );
  child.stdout?.pipe(process.stdout);
  /** @type {FileResult[]} */
  const results = [];
  const report = /** @type {import('node:stream').Readable} */ (child.stdio[REPORT_FD]);
  createInterface(report).on('line', (line) => results.push(JSON.parse(line)));
  const [status] = await once(child, 'close');
  return { status, results };
}

/** @param {FileResult[]} results @param {string} table */
function writeTimes(results, table) {
  const lines = results.flatMap(({ file, seconds, tests }) =>
    [{ name: '', seconds }, ...tests.filter((test) => test.seconds >= SLOW_TEST_SECONDS)].map(
      (row) => `${row.seconds.toFixed(1)}\t${file}\t${row.name}\n`,
    ),
  );
  writeFileSync(join(root, 'build', table), lines.join(''));
}

/** @param {FileResult[]} results */
function printSummary(results) {
  for (const { file, seconds } of results) {
    if (seconds >= SLOW_FILE_SECONDS)
      console.log(`slow  ${seconds.toFixed(1).padStart(6)} s  ${file}`);
  }
  // A CI service may keep only the end of the log, so the errors are repeated here.
  for (const { file, errors } of results.filter(({ outcome }) => outcome === 'failed')) {
    console.log(`FAILED  ${file}`);
    for (const error of errors.slice(0, ERRORS_MAX))
      console.log(`        ${error.slice(0, ERROR_CHARACTERS_MAX)}`);
  }
  const tests = results.flatMap((result) => result.tests);
  const counts = ['passed', 'failed', 'skipped'].map(
    (state) => `${tests.filter((test) => test.state === state).length} ${state}`,
  );
  console.log(counts.join(', '));
}
