/** PEFT's `rank_pattern` and `alpha_pattern`: regular expressions that give some modules another value. */

import type { ConfigReader } from '../checkpoint/config.ts';
import { PatternSearch } from '../recipe/pattern-search.ts';

// A pattern for each of a third as many modules already takes too many steps.
const PATTERNS_MAX = 10_000;
const PATTERN_LENGTH_MAX = 1024;
// For all patterns and modules together; about a second. A pattern for each of 1,000 modules takes a fifth.
const STEPS_MAX = 50_000_000;
// Without repetitions and alternatives RegExp cannot backtrack.
const LITERAL = /^\^?(?:[\w.]|\\\.)+$/;
const LITERAL_STEPS = 10;

interface Rule {
  readonly key: string;
  readonly search: Pick<RegExp, 'test'>;
  readonly countSteps: (path: string) => number;
}

export class ModulePatterns {
  readonly #config: ConfigReader;
  readonly #name: string;
  readonly #rules: readonly Rule[];
  #steps = 0;

  /** @param name the key of the patterns in `config` */
  constructor(config: ConfigReader, name: string) {
    this.#config = config;
    this.#name = name;
    const keys = config.has(name) ? config.object(name).keys() : [];
    if (keys.length > PATTERNS_MAX)
      config.wrong(name, `it has ${keys.length} patterns, the limit is ${PATTERNS_MAX}`);
    this.#rules = keys.map((key) => this.#compile(key));
  }

  /** The value of the first pattern that matches the whole path, or all of it after a dot. */
  find(path: string): number | undefined {
    const rule = this.#rules.find(({ search, countSteps }) => {
      this.#spend(countSteps(path));
      return search.test(path);
    });
    return rule && this.#config.object(this.#name).number(rule.key);
  }

  #compile(key: string): Rule {
    const pattern = `(?:^|\\.)(?:${key})$`;
    if (key.length > PATTERN_LENGTH_MAX) {
      this.#config.wrong(this.#name, `a pattern has more than ${PATTERN_LENGTH_MAX} characters`);
    }
    if (LITERAL.test(key)) {
      return { key, search: new RegExp(pattern), countSteps: () => LITERAL_STEPS };
    }
    const search = this.#compileSearch(key, pattern);
    this.#spend(search.steps * PATTERN_LENGTH_MAX);
    return { key, search, countSteps: ({ length }) => search.steps * length };
  }

  #compileSearch(key: string, pattern: string): PatternSearch {
    try {
      if (/[^ -~]|\(\?[^:=!]|\\[pP]/.test(key)) throw new RangeError('its syntax is not supported');
      // Alone, so that its brackets cannot close ours.
      new RegExp(key, 'u');
      return new PatternSearch(pattern);
    } catch (error) {
      if (!(error instanceof RangeError || error instanceof SyntaxError)) throw error;
      const why = error instanceof RangeError ? error.message : 'its syntax is not supported';
      return this.#config.wrong(this.#name, `${JSON.stringify(key)}: ${why}`);
    }
  }

  #spend(steps: number): void {
    this.#steps += steps;
    if (this.#steps <= STEPS_MAX) return;
    this.#config.wrong(this.#name, `its patterns take more than ${STEPS_MAX} steps to match`);
  }
}
