/**
 * Finds the types of each mix that a request asks for by its size.
 *
 *   probes + errors of tensors ──▶ finalists ──▶ made and scored at the layers' homes ──▶ the best, as an output of the recipe
 *
 * What is measured is stored, so the same command resumes. Read next: core/mix/README.md.
 */

import { uncorrectedNotice } from '../../../../proto/corrections.ts';
import type { Figure, FileScore } from '../../../../proto/events/score.ts';
import { FaultError } from '../../../../proto/fault.ts';
import { calibrationRequest, type QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { type Calibration, GROUP_CHUNKS } from '../../../core/calibration/chunks.ts';
import { digestFields, hex, runId } from '../../../core/ids/unit-id.ts';
import { ChannelScales } from '../../../core/importance/channel-scales.ts';
import type { Importance } from '../../../core/importance/importance.ts';
import { findOverflows } from '../../../core/importance/overflow.ts';
import { avoidOverflow } from '../../../core/mix/avoid-overflow.ts';
import { sampleOf } from '../../../core/mix/errors.ts';
import {
  type Finalist,
  finalistsOf,
  isOnGrid,
  type TensorErrors,
  unmeasuredMix,
} from '../../../core/mix/finalists.ts';
import {
  excerptOf,
  FINALIST_TOKENS,
  type Probe,
  probesOf,
  type SearchTokens,
  searchTokens,
} from '../../../core/mix/probes.ts';
import { bytesOf, type Mixing, SLACK, type Target } from '../../../core/mix/targets.ts';
import { listHeadTensors } from '../../../core/models/forward/attention-gram.ts';
import { methodSpec, newestMethod } from '../../../core/recipe/methods.ts';
import type { RecipeOutput } from '../../../core/recipe/recipe.ts';
import { findTargets, type MixTargets, type Outputs } from '../../../core/run/outputs.ts';
import { assert } from '../../../util/assert.ts';
import { mapConcurrently } from '../../../util/concurrently.ts';
import { inTurns } from '../../../util/in-turns.ts';
import { channelsOf } from '../../inputs/describe-source.ts';
import { fetchSource } from '../../inputs/fetch-source.ts';
import { openCalibration } from '../../inputs/open-calibration.ts';
import { dropChecked, findChecked, keepChecked } from '../../measure/finished-matrices.ts';
import { KnownRanges } from '../../proof/known-ranges.ts';
import { sampleErrors } from '../../quantize/sample-errors.ts';
import type { Scoring } from '../../score/pass.ts';
import { probeSource, probeTasks } from '../../score/probe.ts';
import { readModelInfo, referenceAhead, type Scored, scoreFiles } from '../../score/score-files.ts';
import { runFaults } from '../../shared/faults.ts';
import { Progress } from '../../shared/progress.ts';
import { runTasks, type WindowTask } from '../../windows/sweep.ts';
import type { PassInputs, Run } from '../open-run.ts';
import { writeRecipe } from '../write-recipe.ts';
import { beginPart } from './search-part.ts';
import { planTrials, removeTrials, withTrials } from './trial-files.ts';

// A run with a given imatrix searches on two rounds of the default text's kinds.
const DEFAULT_CHUNKS = 20;
// More samples at a time would saturate the main thread, which the probes need between two layers.
const THREADS_PER_SAMPLE = 16;

type SearchInputs = PassInputs & Pick<Run, 'text' | 'state'>;

/**
 * A search reads all layers on this machine. Its probes need no imatrix, so they run during the download.
 * @returns the tasks that must join the first sweep, if passes share their sweeps
 */
export async function fetchForSearch(run: SearchInputs): Promise<WindowTask[]> {
  const { source, described, windows, homes, progress, drain } = run;
  const tasks = windows.sharesSweeps || windows.early ? await searchTasks(run) : [];
  // With cached probes, no sweep would download a source that stays.
  if (windows.deletesFiles || (windows.sharesSweeps && tasks.length > 0)) return tasks;
  if (windows.early) await runTasks({ windows: windows.early, homes }, tasks);
  await fetchSource(source, described, progress, drain);
  return [];
}

/** Where the source stays, passes leave their last window to `chooseTypes`, whose sampling keeps only one core busy. */
export function leaveHeads(
  { strategy, windows }: SearchInputs,
  tasks: readonly WindowTask[],
): readonly WindowTask[] {
  if (windows.overlap !== 'all' || (strategy.stream && !strategy.homes?.holdsSource)) return tasks;
  const needs =
    (task: WindowTask): WindowTask['needs'] =>
    (window) =>
      task.needs(window) && (task.tokens === 0 || window.to < windows.layers.layers.length);
  return tasks.map((task) => ({ ...task, needs: needs(task) }));
}

/** Starts the progress bar. @returns the steps that the short pass stands for */
export async function beginSearch({
  spec,
  digests,
  windows,
  progress,
}: SearchInputs): Promise<number> {
  await digests();
  const targets = spec.expected.search?.targets ?? [];
  const tokens = searchTokens(probesFor(targets).length, spec.method);
  const { shortPass, probes, building, finalists } = tokens;
  const first = spec.searchesFirst ? shortPass : 0;
  progress.begin('search', first + probes + targets.length * (building + finalists));
  return probesJoinShortPass(spec, windows) ? shortPass + probes : shortPass;
}

function probesJoinShortPass(spec: Run['spec'], windows: Run['windows']): boolean {
  return spec.searchesFirst && windows.sharesSweeps;
}

/** Returns the outputs with a mix for each size. @throws FaultError if the search cannot end */
export async function chooseTypes(
  run: SearchInputs,
  importance: Importance | undefined,
): Promise<Outputs> {
  const { spec, described, report, ports } = run;
  const found =
    importance === spec.importance
      ? spec.expected.search
      : await inTurns(findTargets(spec.outputs, spec.source, importance), ports.clock);
  assert(found !== undefined, 'the run has sizes');
  const { mixing, targets } = reportTargets(run, found);
  const search = await openSearch(run, mixing);
  const mixes = await search.find(targets);
  const isCorrected = described.corrections.has('f16-overflow');
  const types = isCorrected ? [] : mixes.flatMap(mixing.plan).flatMap((file) => [...file.types]);
  if (findOverflows(types, mixing.importance).length > 0)
    report({ type: 'notice', text: uncorrectedNotice('f16-overflow') });
  return spec.outputs.withMixes(mixes);
}

/** Skips the search: these mixes have the right sizes, but not the best types. */
export function guessTypes(run: SearchInputs): Outputs {
  const { outputs, expected } = run.spec;
  if (expected.search === undefined) return outputs;
  const { mixing, targets } = reportTargets(run, expected.search);
  return outputs.withMixes(targets.map((target) => unmeasuredMix(target, mixing)));
}

/** What a search needs of the source before it has finalists; the values of the importance do not matter. */
async function searchTasks(run: SearchInputs): Promise<WindowTask[]> {
  const { search } = run.spec.expected;
  return search ? await (await openSearch(run, search.mixing)).tasks(search.targets) : [];
}

function reportTargets({ spec, report }: SearchInputs, found: MixTargets): MixTargets {
  const { mixing } = found;
  const targets = spec.source.corrections.has('f16-overflow')
    ? found.targets.map((target) => avoidOverflow(target, mixing.importance))
    : found.targets;
  for (const text of targets.flatMap(({ notices }) => notices)) report({ type: 'notice', text });
  return { mixing, targets };
}

async function openSearch(run: SearchInputs, mixing: Mixing): Promise<Search> {
  const { spec, source, described, ports, drain } = run;
  assert(spec.request.kind === 'quantize', 'only a quantization has sizes');
  const defaultText = calibrationRequest.parse({
    default: true,
    mixed: true,
    chunks: DEFAULT_CHUNKS,
  });
  const options = { signal: drain, corrections: described.corrections };
  const { calibration } =
    run.text ?? (await openCalibration(defaultText, described.model, ports, options));
  // Joins a hash that is still running. Afterwards the digests are known, and need no progress bar.
  await run.digests();
  const silent = { drain, progress: new Progress(ports.clock, () => undefined) };
  const known = await readModelInfo(described.name, source, described, silent);
  const probed = { ...known, name: described.name, source };
  return new Search(run, spec.request, mixing, probed, calibration);
}

function probesFor(targets: readonly Target[]): Probe[] {
  const free = targets.flatMap((target) => target.free);
  const names = new Set(free.map(({ tensor }) => tensor.name));
  return probesOf([...names], methodSpec(newestMethod(targets)));
}

type Probed = Parameters<typeof probeSource>[0];

class Search {
  readonly #run: SearchInputs;
  readonly #request: QuantizeRequest;
  readonly #mixing: Mixing;
  readonly #source: Probed;
  readonly #text: Calibration;

  constructor(
    run: SearchInputs,
    request: QuantizeRequest,
    mixing: Mixing,
    source: Probed,
    text: Calibration,
  ) {
    this.#run = run;
    this.#request = request;
    this.#mixing = mixing;
    this.#source = source;
    this.#text = text;
  }

  /** The probes, the source's pass for the finalists, and the sampled rows. */
  async tasks(targets: readonly Target[]): Promise<WindowTask[]> {
    const { spec, ports } = this.#run;
    // The download has the progress bar, or the pass whose sweep these tasks join.
    const progress = new Progress(ports.clock, () => undefined);
    const scoring = this.#probing({ ...this.#run, progress });
    const probes = probesFor(targets).map(({ tensors }) => tensors);
    const probing = await probeTasks(this.#source, probes, scoring);
    const reference =
      probing.length > 0 && spec.method.ways.length > 1
        ? await referenceAhead(this.#run, this.#finalistOptions, scoring.ports, this.#run)
        : [];
    return [probing, reference, await this.#copySamples(targets, probing.length > 0)].flat();
  }

  /** A stream copies the sampled rows while it has them. Rows with known digests are not worth a download of their own. */
  async #copySamples(targets: readonly Target[], isSweepDue: boolean): Promise<WindowTask[]> {
    const state = this.#streamState;
    if (state === undefined) return [];
    const known = await this.#openKnownRanges();
    const sampled = new Set(targets.flatMap(({ free }) => free.map(({ tensor }) => tensor)));
    const ranges = [...sampled].flatMap(sampleOf).flatMap((group) => group.ranges);
    if (!isSweepDue && ranges.every((range) => known.has(range))) return [];
    return [await state.keepRanges(this.#source, ranges, this.#run.windows.all)];
  }

  #openKnownRanges(): Promise<KnownRanges> {
    return KnownRanges.open(this.#source, this.#run.ports);
  }

  get #streamState(): Run['state'] {
    return this.#run.windows.deletesFiles ? this.#run.state : undefined;
  }

  #probing(context: Scoring['context']): Scoring {
    const ports = { ...this.#run.ports, network: this.#run.ports.network() };
    const calibration = this.#excerpt(this.#run.spec.method.probeTokens);
    const { stage, arithmetic } = this.#finalistOptions;
    return { stage, arithmetic, calibration, context, ports, steps: context.progress };
  }

  get #finalistOptions() {
    const arithmetic = this.#run.spec.method.search;
    return { text: this.#finalistText, stage: 'search', arithmetic } as const;
  }

  get #finalistText() {
    const excerpt = this.#excerpt(FINALIST_TOKENS);
    // With short chunks the probes have the same text, and would delete the source's pass for the finalists.
    const own = digestFields(this.#run.ports.sha256, ['finalists', excerpt.digest]);
    const { probeTokens } = this.#run.spec.method;
    const calibration = excerpt.chunkTokens > probeTokens ? excerpt : { ...excerpt, digest: own };
    return { calibration, kinds: calibration.chunks.map(() => 'calibration'), notices: [] };
  }

  async find(targets: readonly Target[]): Promise<RecipeOutput[]> {
    const { spec, windows, report } = this.#run;
    const probes = probesFor(targets);
    const tokens = searchTokens(probes.length, spec.method);
    const rounded = probes.map(({ tensors }) => tensors);
    const tasks = windows.sharesSweeps ? await this.tasks(targets) : [];
    const swept = windows.sharesSweeps ? runTasks(this.#run, tasks) : Promise.resolve();
    // Sampling needs the rows that a stream has yet to copy or to verify.
    const copies = tasks.filter(({ tokens: passed }) => passed === 0);
    const isCopying = copies.some((task) => windows.all.some((each) => task.needs(each)));
    if (isCopying || this.#run.ports.quarantine.isPending) await swept;
    const part = beginPart(this.#run, probesJoinShortPass(spec, windows) ? 0 : tokens.probes);
    const scoring = this.#probing(part.context);
    const probing = swept.then(() =>
      probeSource(this.#source, rounded, scoring, spec.method.trimmedShare),
    );
    // This machine samples the errors while it waits for the others' layers.
    const sampling = this.#errorsByMethod(targets);
    await Promise.allSettled([probing, sampling]);
    const divergences = await probing;
    part.end();
    const measured = {
      probes: probes.map((probe, at) => ({ ...probe, divergence: divergences[at] ?? 0 })),
      withHeadGram: listHeadTensors(spec.passes.calibration?.model.layers ?? []),
    };
    const sensitivities = probes.map(({ label }, at) => ({ label, kld: divergences[at] ?? 0 }));
    const byMethod = await sampling;
    const found: RecipeOutput[] = [];
    const rounds = targets.map((target) => {
      const errors = byMethod.get(target.method) ?? new Map();
      return { target, finalists: finalistsOf(target, { ...measured, errors }, this.#mixing) };
    });
    // One sweep for the finalists of all sizes saves reading the source again.
    const rivals = rounds.flatMap(({ finalists }) => (finalists.length > 1 ? finalists : []));
    const together = windows.sharesSweeps && (await this.#score(rivals, tokens));
    for (const { target, finalists } of rounds) {
      const figures = together
        ? finalists.flatMap((each) => together[rivals.indexOf(each)] ?? [])
        : await this.#score(finalists, tokens);
      const scored = finalists.map(({ way, estimatedKld }, at) => {
        const estimate = { kld: { value: estimatedKld, error: 0 }, isEstimate: true } as const;
        return figures[at] ? { way, kld: figures[at] } : { way, ...estimate };
      });
      const least = Math.min(...figures.map(({ value }) => value));
      const best = finalists.find((_, at) => figures[at]?.value === least) ?? finalists[0];
      assert(best !== undefined, 'a size has a finalist');
      const { output, way } = best;
      const bytes = bytesOf(this.#mixing.plan(output));
      // A release has one recipe for all its outputs.
      const recipe = spec.isRelease
        ? undefined
        : await writeRecipe(this.#run, this.#request, output);
      const { name } = output;
      report({
        type: 'mix',
        name,
        bytes,
        bytesAsked: target.bytes,
        probes: sensitivities,
        finalists: scored,
        way,
        recipe,
      });
      if (bytes < target.bytes * (1 - SLACK)) {
        report({
          type: 'notice',
          text: `the closest this model can get to ${target.bytes} bytes is ${bytes}`,
        });
      }
      found.push(output);
    }
    return found;
  }

  #excerpt(tokens: number): Calibration {
    return excerptOf(this.#text, { chunks: GROUP_CHUNKS, tokens }, this.#run.ports.sha256);
  }

  async #errorsByMethod(targets: readonly Target[]) {
    const byMethod = new Map<Target['method'], Map<string, TensorErrors>>();
    for (const method of new Set(targets.map((target) => target.method))) {
      const free = targets.flatMap((target) => (target.method === method ? target.free : []));
      const errors = await this.#errors(free, method);
      byMethod.set(method, errors);
      const onGrid = [...errors.values()].filter(isOnGrid).length;
      if (onGrid === 0) continue;
      const text = `${onGrid} of ${errors.size} matrices were trained for a 4-bit grid (QAT): Q4_0 keeps it, so they get no larger type`;
      this.#run.report({ type: 'notice', text });
    }
    return byMethod;
  }

  async #errors(
    free: Target['free'],
    method: Target['method'],
  ): Promise<Map<string, TensorErrors>> {
    const { described, ports, drain } = this.#run;
    const state = this.#streamState;
    const known = state && (await this.#openKnownRanges());
    const source = (known && state.openRanges(this.#source, known)) ?? this.#run.source;
    const scales = new ChannelScales({
      channels: method ? channelsOf(described) : [],
      tensors: described.model.tensors,
      importance: this.#mixing.importance.tensors,
      sha256: ports.sha256,
    });
    const distinct = free.filter(
      ({ tensor }, at) => free.findIndex((other) => other.tensor.name === tensor.name) === at,
    );
    const atATime = Math.ceil(ports.kernels.info.threads / THREADS_PER_SAMPLE);
    const errors = await mapConcurrently(distinct, atATime, async (one) => {
      if (drain.aborted)
        throw new FaultError(runFaults.interrupted, { why: 'no mix has been found yet' });
      const types = new Set(
        free.flatMap(({ tensor, types: own }) => (tensor === one.tensor ? own : [])),
      );
      const wanted = {
        ...one,
        types: [...types],
        method,
        scaling: scales.scalingOf(one.tensor.name, new Map()),
      };
      const sampled = await sampleErrors(wanted, { source, kernels: ports.kernels }, drain);
      return [one.tensor.name, sampled] as const;
    });
    await known?.save();
    return new Map(errors);
  }

  /** Computes each finalist's KL divergence, unless there is only one. All are made from one read of the source. */
  async #score(finalists: readonly Finalist[], tokens: SearchTokens): Promise<Figure[]> {
    const { ports, progress } = this.#run;
    if (finalists.length <= 1) return await this.#skipScores([], tokens);
    const trials = finalists.map(({ output }, at) => ({
      ...output,
      name: `finalist-${at + 1}`,
      refine: undefined,
    }));
    const planned = planTrials(
      this.#run,
      trials,
      this.#mixing.importance,
      this.#source.fileDigests,
    );
    const id = runId(ports.sha256, [
      'finalists',
      this.#finalistText.calibration.digest,
      ...planned.plan.outputs.map((each) => hex(each.id)),
    ]);
    const earlier = await findChecked(id, ports);
    if (earlier !== undefined)
      return await this.#skipScores(JSON.parse(new TextDecoder().decode(earlier.bytes)), tokens);
    const { sourceBytes } = planned.plan;
    let stepsLeft = tokens.building;
    let bytesLeft = sourceBytes;
    const count = (bytes: number): void => {
      bytesLeft = Math.max(0, bytesLeft - bytes);
      const steps = stepsLeft - Math.ceil((tokens.building * bytesLeft) / sourceBytes);
      stepsLeft -= steps;
      progress.add(steps);
    };
    const score = (files: readonly Scored[]) => this.#scoreFiles(files, tokens.finalists);
    const scores = await withTrials(this.#run, planned, score, count);
    count(bytesLeft);
    const figures = scores.map(({ all }) => all.kld);
    this.#run.homes.provenance.noteResult(() => dropChecked(id, ports));
    await keepChecked(id, new TextEncoder().encode(JSON.stringify(figures)), ports);
    return figures;
  }

  async #skipScores(known: Figure[], tokens: SearchTokens): Promise<Figure[]> {
    this.#run.progress.addEarlier(tokens.building + tokens.finalists);
    await removeTrials(this.#run);
    return known;
  }

  async #scoreFiles(files: readonly Scored[], steps: number): Promise<FileScore[]> {
    const { source: open, described, ports } = this.#run;
    const use: Scored['use'] = (work) => work(open);
    const source = { ...this.#source, use, keepSource: true };
    const options = { ...this.#finalistOptions, source, files, corrections: described.corrections };
    const { context, end } = beginPart(this.#run, steps);
    const scores = await scoreFiles(options, { ...ports, network: ports.network() }, context);
    end();
    return scores;
  }
}
