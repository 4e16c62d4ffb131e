/**
 * Lists the files that finished runs have made, with what is needed to use them.
 *
 *   records and events of finished runs + their files, as they are on the disk now ──▶ RunResult
 */

import { basename } from 'node:path';
import type { RunEvent } from '../../proto/events/events.ts';
import { suggestName, withoutPart } from '../../proto/file-names.ts';
import { isOpen, type RunRecord } from '../../proto/formats/run-record.ts';
import type { FileState, ResultUsage, RunResult } from '../../proto/page/answers.ts';
import { withExpertCache } from '../../proto/reports/expert-cache.ts';
import type { GgufModelReport } from '../../proto/reports/gguf-model.ts';
import { MMPROJ_TYPES } from '../../proto/requests/mmproj-types.ts';
import { readHistory, readLatestRecords } from '../adapters/disk/run-records.ts';
import { verdictOf } from '../core/advice/choice.ts';
import { FileChecks, type WrittenFile } from './file-checks.ts';
import { RunState } from './run-watch.ts';

interface ResultsParts {
  readonly runsDirectory: string;
  describeModel(path: string, mmproj?: string): Promise<GgufModelReport | undefined>;
}

/** A result, whether or not its file is still there. */
interface Recorded {
  readonly result: Omit<RunResult, 'state' | 'usage' | 'mmproj'>;
  readonly parts: readonly WrittenFile[];
  readonly mmproj: WrittenFile | undefined;
  /** The llama.cpp command, if the run has recommended this file. */
  readonly command: string | undefined;
  readonly cacheCommand: string | undefined;
  /** Read once, since reading a vocabulary takes a moment. */
  usage?: ResultUsage;
}

const KINDS: readonly string[] = ['quantize', 'release'];
// The data directory keeps no more finished runs.
const RECORDS_MAX = 100;
const WORST_FIRST: readonly FileState[] = ['missing', 'changed', 'checking'];
const COMPANION = /^(mmproj|mtp)-/;

/** A run changes only by being resumed, and then ends again. */
const keyOf = ({ run, ended }: RunRecord): string => `${run} ${ended}`;

export class Results {
  readonly #parts: ResultsParts;
  readonly #checks = new FileChecks();
  /** The recorded results by `keyOf` their run. */
  readonly #recorded = new Map<string, readonly Recorded[]>();

  constructor(parts: ResultsParts) {
    this.#parts = parts;
  }

  close(): void {
    this.#checks.close();
  }

  /** The newest first. Of several runs that have made the same path, only the last counts. */
  async list(): Promise<RunResult[]> {
    const records = await readLatestRecords(this.#parts.runsDirectory, RECORDS_MAX);
    const finished = records
      .filter(({ state, request }) => !isOpen({ state }) && KINDS.includes(request.kind))
      .sort((a, b) => (b.ended ?? '').localeCompare(a.ended ?? ''));
    const keys = new Set(finished.map(keyOf));
    for (const key of this.#recorded.keys()) if (!keys.has(key)) this.#recorded.delete(key);
    const byPath = new Map<string, RunResult>();
    for (const record of finished) {
      for (const recorded of await this.#read(record)) {
        const { path } = recorded.result;
        if (!byPath.has(path)) byPath.set(path, await this.#check(recorded));
      }
    }
    return [...byPath.values()];
  }

  async #read(record: RunRecord): Promise<readonly Recorded[]> {
    const known = this.#recorded.get(keyOf(record));
    if (known !== undefined) return known;
    const events = await readHistory(this.#parts.runsDirectory, record.run).catch(() => []);
    const recorded = summarize(record, events);
    // The events may be written a moment after the record.
    if (events.length > 0) this.#recorded.set(keyOf(record), recorded);
    return recorded;
  }

  async #check(recorded: Recorded): Promise<RunResult> {
    const { result, parts, mmproj: encoders } = recorded;
    const check = (file: WrittenFile) => this.#checks.check(file, result.ended);
    const modelState = findWorst(await Promise.all(parts.map(check)));
    const mmproj = encoders && {
      file: basename(encoders.path),
      path: encoders.path,
      bytes: encoders.bytes,
      state: await check(encoders),
      modelState,
    };
    const state = findWorst([modelState, mmproj?.state ?? 'intact']);
    const usage = state === 'intact' ? await this.#findUsage(recorded) : undefined;
    return { ...result, state, mmproj, usage };
  }

  async #findUsage(recorded: Recorded): Promise<ResultUsage | undefined> {
    if (recorded.usage !== undefined) return recorded.usage;
    const { path } = recorded.result;
    const model = await this.#parts
      .describeModel(path, recorded.mmproj?.path)
      .catch(() => undefined);
    if (model?.run === undefined) return undefined;
    const ollamaName = model.use === 'reranker' ? undefined : suggestName(path);
    recorded.usage = {
      command: recorded.command ?? model.run,
      cacheCommand: recorded.cacheCommand,
      ollamaName,
    };
    return recorded.usage;
  }
}

function findWorst(states: readonly FileState[]): FileState {
  return WORST_FIRST.find((bad) => states.includes(bad)) ?? 'intact';
}

/** Of several types, the one that an import takes. */
function findMmproj(events: readonly RunEvent[]): WrittenFile | undefined {
  const written = events
    .filter((event) => event.type === 'output')
    .filter(({ file, machine }) => !machine && basename(file).startsWith('mmproj-'));
  return MMPROJ_TYPES.flatMap((type) => written.findLast(({ ftype }) => ftype === type) ?? [])[0];
}

/** One for each model that the run has written here, the recommended one first. */
function summarize(record: RunRecord, events: readonly RunEvent[]): Recorded[] {
  const history = new RunState();
  for (const event of events) history.note(event);
  // A run that was cancelled or has failed may lack only its score.
  const isCutShort = record.state !== 'done';
  if (isCutShort && history.outputs(undefined).some(({ state }) => state === 'unfinished'))
    return [];
  const outputs = events
    .filter((event) => event.type === 'output')
    .filter(({ file, machine }) => !machine && !COMPANION.test(basename(file)));
  const written = [...new Map(outputs.map((output) => [output.path, output])).values()];
  const scores = events.filter((event) => event.type === 'score');
  const advice = events.findLast((event) => event.type === 'recommendation');
  const mmproj = findMmproj(events);
  const paths = written.map(({ path }) => path).sort();
  const firstParts = paths.filter((path) => paths.find(isPartOf(path)) === path);
  const recorded = firstParts.map((path): Recorded => {
    const parts = written.filter((output) => isPartOf(path)(output.path));
    const file = basename(path);
    const own = advice?.path === path ? advice : undefined;
    const ready = events
      .filter((event) => event.type === 'ready')
      .findLast((event) => isCutShort && event.path === path);
    const score = scores.findLast((event) => isPartOf(file)(basename(event.file)));
    const kld = (own?.kld ?? score?.all.kld)?.value;
    const result = {
      run: record.run,
      model: history.model ?? file,
      file,
      path,
      bytes: parts.reduce((sum, { bytes }) => sum + bytes, 0),
      parts: parts.length,
      ended: record.ended ?? record.asked,
      score: kld === undefined ? undefined : { kld, verdict: verdictOf(kld) },
      isCutShort,
      gain: own && history.result?.gain,
    };
    const cache = own?.offload?.expertCache;
    const cacheCommand = own && cache && withExpertCache(own.run, cache);
    return { result, parts, mmproj, command: own?.run ?? ready?.run, cacheCommand };
  });
  return recorded.sort((a, b) => Number(b.command !== undefined) - Number(a.command !== undefined));
}

const isPartOf = (path: string) => (other: string) => withoutPart(other) === withoutPart(path);
