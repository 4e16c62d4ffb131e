// Long tests: runs the tests that are tagged `long`, and the gated checks whose inputs have changed.
//   npm run test:long
//   npm run test:long -- --all            also the checks that have passed with these inputs
//   npm run test:long -- browser nat      only these checks
// @ts-check
import { spawnSync } from 'node:child_process';
import { parseArgs } from 'node:util';
import { provide } from './debian-packages.mjs';
import { setup } from './setup.mjs';
import {
  digestInputs,
  gatedChecks,
  RECORD,
  readPasses,
  recordResult,
} from './testing/gated-checks.mjs';
import { runTests } from './testing/run-tests.mjs';
import { hasLong, testFiles } from './testing/test-files.mjs';

/** @typedef {import('./testing/test-report.mjs').Outcome} Outcome */

const { values, positionals: named } = parseArgs({
  options: { all: { type: 'boolean' } },
  allowPositionals: true,
});
const names = gatedChecks.map(({ name }) => name);
if (!named.every((name) => names.includes(name))) {
  console.error(`test:long: the checks are ${names.join(', ')}`);
  process.exit(2);
}

/** @param {{ name: string, digest: string }} check */
function isDue({ name, digest }) {
  if (named.length > 0) return named.includes(name);
  if (values.all || readPasses()[name] !== digest) return true;
  console.log(`check ${name}: skipped, because ${RECORD} records a pass with the same inputs`);
  return false;
}

/** @param {import('./testing/gated-checks.mjs').Check} check @returns {Outcome} */
function installAndRunScript({ script, tools = {} }) {
  const hasTools = provide(Object.keys(tools), Object.values(tools).flat());
  const status = script ? spawnSync(process.execPath, [script], { stdio: 'inherit' }).status : 0;
  // The script has said which tool to install.
  if (status === 3 && process.env.CI === undefined) return 'incomplete';
  if (status !== 0) return 'failed';
  return hasTools ? 'passed' : 'incomplete';
}

/**
 * Records a check's result as soon as its last part has ended, so that an interrupted run keeps it.
 * @param {(typeof due)[number]} check @param {Outcome} outcome of its script, or of one of its files
 */
function addOutcome({ name, tests, digest, outcomes }, outcome) {
  outcomes.push(outcome);
  if (outcome === 'failed') {
    recordResult(name, undefined);
    console.log(`check ${name}: failed`);
  } else if (outcomes.filter((each) => each === 'passed').length === 1 + tests.length) {
    recordResult(name, digest);
    console.log(`check ${name}: passed; commit ${RECORD}`);
  }
}

// The digests come first, so that an edit during the run is not recorded as tested.
const due = gatedChecks
  .map((check) => ({
    ...check,
    digest: digestInputs(check),
    outcomes: /** @type {Outcome[]} */ ([]),
  }))
  .filter(isDue);
await setup({ dev: true });
provide(['ip', 'nft'], ['iproute2', 'nftables']);
provide(['tmux', 'zsh', 'fish'], ['tmux', 'zsh', 'fish']);
// exFAT is a file system without sockets.
provide(['mount.exfat-fuse', 'mkfs.exfat'], ['exfat-fuse', 'exfatprogs']);
for (const check of due) addOutcome(check, installAndRunScript(check));

const gated = gatedChecks.flatMap(({ tests }) => tests);
const ungated =
  named.length > 0 ? [] : testFiles().filter((file) => hasLong(file) && !gated.includes(file));
const { hasPassed } = await runTests([...ungated, ...due.flatMap(({ tests }) => tests)], 'long', {
  onResult({ file, outcome }) {
    const check = due.find(({ tests }) => tests.includes(file));
    if (check !== undefined) addOutcome(check, outcome);
  },
});

for (const { name, digest } of due) {
  if (readPasses()[name] !== digest)
    console.log(`check ${name}: no pass is recorded, because it failed or did not run completely`);
}
process.exitCode = hasPassed && !due.some(({ outcomes }) => outcomes.includes('failed')) ? 0 : 1;
