/**
 * Lists the files that finished runs have made, with what is needed to use them.
 *
 *   records and events of finished runs + the headers of their files ──▶ RunResult
 */

import { stat } from 'node:fs/promises';
import { basename } from 'node:path';
import type { RunEvent } from '../../proto/events/events.ts';
import type { RunRecord } from '../../proto/formats/run-record.ts';
import type { ResultUsage, RunResult } from '../../proto/page/answers.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import { readHistory, readLatestRecords } from '../adapters/disk/run-records.ts';
import { RunState } from './run-watch.ts';

interface ResultsParts {
  readonly runsDirectory: string;
  describeModel(path: string): Promise<GgufModelReport | undefined>;
}

/** A result, whether or not its file is still there. */
interface Recorded extends Omit<RunResult, 'usage'> {
  /** The llama.cpp command, if the run has recommended one. */
  readonly command: string | undefined;
}

const KINDS: readonly string[] = ['quantize', 'release'];
// The data directory keeps no more finished runs.
const RECORDS_MAX = 100;
// Ollama's limit for a name, and for a tag.
const NAME_LENGTH_MAX = 80;

export class Results {
  readonly #parts: ResultsParts;
  /** By run. A finished run does not change, and reading a vocabulary takes a moment. */
  readonly #recorded = new Map<number, Recorded | undefined>();
  readonly #usages = new Map<number, ResultUsage>();

  constructor(parts: ResultsParts) {
    this.#parts = parts;
  }

  /** The newest first. Of several runs that have made the same path, only the last counts. */
  async list(): Promise<RunResult[]> {
    const records = await readLatestRecords(this.#parts.runsDirectory, RECORDS_MAX);
    const finished = records
      .filter(({ state, request }) => state === 'done' && KINDS.includes(request.kind))
      .sort((a, b) => (b.ended ?? '').localeCompare(a.ended ?? ''));
    for (const cache of [this.#recorded, this.#usages])
      for (const run of cache.keys())
        if (!finished.some((one) => one.run === run)) cache.delete(run);
    const byPath = new Map<string, RunResult>();
    for (const record of finished) {
      const recorded = await this.#read(record);
      if (recorded === undefined || byPath.has(recorded.path)) continue;
      const { command, ...result } = recorded;
      byPath.set(result.path, { ...result, usage: await this.#findUsage(recorded) });
    }
    return [...byPath.values()];
  }

  async #read(record: RunRecord): Promise<Recorded | undefined> {
    if (!this.#recorded.has(record.run)) {
      const events = await readHistory(this.#parts.runsDirectory, record.run).catch(() => []);
      this.#recorded.set(record.run, summarize(record, events));
    }
    return this.#recorded.get(record.run);
  }

  async #findUsage({ run, path, command }: Recorded): Promise<ResultUsage | undefined> {
    if ((await stat(path).catch(() => undefined)) === undefined) return undefined;
    if (this.#usages.has(run)) return this.#usages.get(run);
    const model = await this.#parts.describeModel(path).catch(() => undefined);
    if (model?.run === undefined) return undefined;
    const ollamaName = model.use === 'reranker' ? undefined : suggestOllamaName(path);
    const usage = { command: command ?? model.run, ollamaName };
    this.#usages.set(run, usage);
    return usage;
  }
}

/** The file that the run has recommended, or else its first model. */
function summarize(record: RunRecord, events: readonly RunEvent[]): Recorded | undefined {
  const state = new RunState();
  for (const event of events) state.note(event);
  const advice = events.findLast((event) => event.type === 'recommendation');
  const outputs = events.filter((event) => event.type === 'output');
  const file = advice ?? outputs.find(({ file, machine }) => !machine && !COMPANION.test(file));
  if (file === undefined) return undefined;
  const { kld, verdict } = advice ?? {};
  return {
    run: record.run,
    model: state.model ?? basename(file.path),
    path: file.path,
    bytes: file.bytes,
    ended: record.ended ?? record.asked,
    score: kld && verdict !== undefined ? { kld: kld.value, verdict } : undefined,
    gain: state.result?.gain,
    command: advice?.run,
  };
}

const COMPANION = /^(mmproj|mtp)-/;

/** `model:q4_k_m` for `Model-Q4_K_M.gguf`. The tag keeps the files of one model apart. */
function suggestOllamaName(path: string): string {
  const stem = basename(path, '.gguf').replace(/-\d{5}-of-\d{5}$/, '');
  const [, model = stem, type = ''] = /^(.+)-([^-]+)$/.exec(stem) ?? [];
  const clean = (text: string): string =>
    text
      .toLowerCase()
      .replace(/[^\w.]+/g, '-')
      .replace(/^[.-]+|-$/g, '')
      .slice(0, NAME_LENGTH_MAX);
  return `${clean(model) || 'model'}:${clean(type) || 'latest'}`;
}
