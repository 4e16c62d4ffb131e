// Test report: how many tests ran, how many were left to another command, and which files took longest.
// The time of every file and test goes to build/test-times.tsv, or build/long-test-times.tsv.
//   vitest --reporter=./scripts/test-report.mjs
import { writeFileSync } from 'node:fs';

const SLOWEST = 8;
const SLOW_SECONDS = 5;

export default class TestReport {
  #tags = '';

  onInit(vitest) {
    this.#tags = vitest.config.tagsFilter?.join() ?? '';
  }

  onTestRunEnd(modules) {
    const seconds = (module) => {
      const { collectDuration, setupDuration, duration } = module.diagnostic();
      return (collectDuration + setupDuration + duration) / 1000;
    };
    const rows = modules
      .toSorted((a, b) => seconds(b) - seconds(a))
      .flatMap((module) => [
        [seconds(module), module.relativeModuleId, ''],
        ...[...module.children.allTests()]
          .filter((test) => test.diagnostic()?.duration >= 1000)
          .map((test) => [
            test.diagnostic().duration / 1000,
            module.relativeModuleId,
            test.fullName,
          ]),
      ]);
    const name = `${this.#tags.startsWith('long') ? 'long-' : ''}test-times.tsv`;
    const lines = rows.map(([time, ...names]) => `${[time.toFixed(1), ...names].join('\t')}\n`);
    writeFileSync(new URL(`../build/${name}`, import.meta.url), lines.join(''));
    const slow = modules.filter((module) => seconds(module) >= SLOW_SECONDS);
    for (const module of slow.sort((a, b) => seconds(b) - seconds(a)).slice(0, SLOWEST)) {
      console.log(`slow  ${seconds(module).toFixed(1).padStart(6)} s  ${module.relativeModuleId}`);
    }
    const counts = { passed: 0, failed: 0, skipped: 0, pending: 0, left: 0 };
    for (const test of modules.flatMap((module) => [...module.children.allTests()])) {
      counts[this.#isLeft(test) ? 'left' : test.result().state]++;
    }
    const { passed, failed, skipped, left } = counts;
    console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`);
    const other = this.#tags.startsWith('long') ? 'npm test' : 'npm run test:long';
    if (left > 0) console.log(`${left} others of these files are left to ${other}`);
  }

  /** Whether its tag is why it did not run; a test that skips itself prints the reason. */
  #isLeft(test) {
    if (this.#tags === '' || test.result().state !== 'skipped') return false;
    return test.tags.includes('long') !== this.#tags.startsWith('long');
  }
}
