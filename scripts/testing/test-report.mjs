// A vitest reporter that writes the outcome and times of each file as a line of JSON, for run-tests.mjs.
// @ts-check
import { writeFileSync } from 'node:fs';

/**
 * @typedef {'passed' | 'failed'} Outcome
 * @typedef {{ name: string, state: string, seconds: number }} TestResult
 * @typedef {{ file: string, outcome: Outcome, seconds: number, tests: TestResult[], errors: string[] }} FileResult
 * @typedef {import('vitest/node').TestModule} TestModule
 */

export const REPORT_FD = 3;

export default class TestReport {
  #isLong = false;

  /** @param {import('vitest/node').Vitest} vitest */
  onInit(vitest) {
    this.#isLong = vitest.config.tagsFilter?.join() === 'long';
  }

  /** @param {TestModule} module */
  onTestModuleEnd(module) {
    writeFileSync(REPORT_FD, `${JSON.stringify(this.#describe(module))}\n`);
  }

  /** @param {TestModule} module @returns {FileResult} */
  #describe(module) {
    const { collectDuration, setupDuration, duration } = module.diagnostic();
    const tests = [...module.children.allTests()].filter(
      ({ tags }) => tags.includes('long') === this.#isLong,
    );
    return {
      file: module.relativeModuleId,
      outcome: module.ok() ? 'passed' : 'failed',
      seconds: (collectDuration + setupDuration + duration) / 1000,
      tests: tests.map((test) => ({
        name: test.fullName,
        state: test.result().state,
        seconds: (test.diagnostic()?.duration ?? 0) / 1000,
      })),
      errors: listErrors(module),
    };
  }
}

/** The errors of a file's hooks and tests. @param {TestModule} module */
function listErrors(module) {
  const suites = [module, ...module.children.allSuites()].flatMap((suite) =>
    suite.errors().map(({ message }) => `hook: ${message}`),
  );
  const tests = [...module.children.allTests()].flatMap((test) =>
    (test.result().errors ?? []).map(({ message }) => `${test.fullName}: ${message}`),
  );
  return [...suites, ...tests];
}
