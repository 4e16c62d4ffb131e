/**
 * Finds the types of each mix that a request asks for by its size.
 *
 *   probes, unless the mix is estimated + errors of tensors ──▶ chooseMix ──▶ an output of the recipe
 *
 * What is measured is stored, so the same command resumes. Read next: core/mix/README.md.
 */

import { FaultError } from '../../../../proto/fault.ts';
import { calibrationRequest, type QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { type Calibration, GROUP_CHUNKS } from '../../../core/calibration/chunks.ts';
import { ChannelScales } from '../../../core/importance/channel-scales.ts';
import type { Importance } from '../../../core/importance/importance.ts';
import { avoidOverflow } from '../../../core/mix/avoid-overflow.ts';
import {
  chooseMix,
  isOnGrid,
  type TensorErrors,
  unmeasuredMix,
} from '../../../core/mix/choose-mix.ts';
import { sampleOf } from '../../../core/mix/errors.ts';
import {
  excerptOf,
  PROBE_POSITIONS,
  PROBE_TOKENS,
  type Probe,
  probesOf,
  searchTokens,
} from '../../../core/mix/probes.ts';
import { bytesOf, type Mixing, SLACK, type Target } from '../../../core/mix/targets.ts';
import { listHeadTensors } from '../../../core/models/forward/attention-gram.ts';
import type { RecipeOutput } from '../../../core/recipe/recipe.ts';
import { findTargets, type MixTargets, type Outputs } from '../../../core/run/outputs.ts';
import { assert } from '../../../util/assert.ts';
import { mapConcurrently } from '../../../util/concurrently.ts';
import { inTurns } from '../../../util/in-turns.ts';
import { channelsOf } from '../../inputs/describe-source.ts';
import { fetchSource } from '../../inputs/fetch-source.ts';
import { openCalibration } from '../../inputs/open-calibration.ts';
import { KnownRanges } from '../../proof/known-ranges.ts';
import { sampleErrors } from '../../quantize/sample-errors.ts';
import type { Scoring } from '../../score/pass.ts';
import { probeSource, probeTasks } from '../../score/probe.ts';
import { readModelInfo } from '../../score/score-files.ts';
import { runFaults } from '../../shared/faults.ts';
import { Progress } from '../../shared/progress.ts';
import { runTasks, type WindowTask } from '../../windows/sweep.ts';
import type { PassInputs, Run } from '../open-run.ts';
import { writeRecipe } from '../write-recipe.ts';
import { beginPart } from './search-part.ts';

// A run with a given imatrix searches on two rounds of the default text's kinds.
const DEFAULT_CHUNKS = 20;
// More samples at a time would saturate the main thread, which the probes need between two layers.
const THREADS_PER_SAMPLE = 4;

const NO_MEANS =
  'the imatrix lacks the means of the inputs (in_sum), so the blocks are not refined; a GGUF imatrix from llama.cpp 1.2 has them';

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
  const end = windows.pass?.layers.length ?? 0;
  return tasks.map((task) => ({
    ...task,
    needs: (window) => task.needs(window) && (task.tokens === 0 || window.to < end),
  }));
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
  const { shortPass, probes } = searchTokens(probesFor(targets).length);
  if (spec.passes.search) progress.begin('search', (spec.hasShortPass ? shortPass : 0) + probes);
  return probesJoinShortPass(spec, windows) ? shortPass + probes : shortPass;
}

function probesJoinShortPass(spec: Run['spec'], windows: Run['windows']): boolean {
  return spec.hasShortPass && windows.sharesSweeps;
}

/** Returns the outputs with a mix for each size. @throws FaultError if the search cannot end */
export async function chooseTypes(
  run: SearchInputs,
  importance: Importance | undefined,
): Promise<Outputs> {
  const { spec, ports } = run;
  const found =
    importance === spec.importance
      ? spec.expected.search
      : await inTurns(findTargets(spec.outputs, spec.source, importance), ports.clock);
  assert(found !== undefined, 'the run has sizes');
  const { mixing, targets } = reportTargets(run, found);
  const search = await openSearch(run, mixing);
  const mixes = await search.find(targets);
  return spec.outputs.withMixes(mixes);
}

/** Skips the search: these mixes have the right sizes, but not the best types. */
export function guessTypes(run: SearchInputs): Outputs {
  const { outputs, expected } = run.spec;
  if (expected.search === undefined) return outputs;
  const { mixing, targets } = reportTargets(run, expected.search);
  return outputs.withMixes(targets.map((target) => unmeasuredMix(target, mixing)));
}

/** What a search needs of the source; the values of the importance do not matter. */
async function searchTasks(run: SearchInputs): Promise<WindowTask[]> {
  const { search } = run.spec.expected;
  return search ? await (await openSearch(run, search.mixing)).tasks(search.targets) : [];
}

function reportTargets({ report }: SearchInputs, found: MixTargets): MixTargets {
  const { mixing } = found;
  const targets = found.targets.map((target) => avoidOverflow(target, mixing.importance));
  const unrefined = targets.some(({ isEstimated, refine }) => isEstimated && !refine)
    ? [NO_MEANS]
    : [];
  for (const text of new Set([...targets.flatMap(({ notices }) => notices), ...unrefined]))
    report({ type: 'notice', text });
  return { mixing, targets };
}

async function openSearch(run: SearchInputs, mixing: Mixing): Promise<Search> {
  const { spec, source } = run;
  assert(spec.request.kind === 'quantize', 'only a quantization has sizes');
  const fileDigests = await run.digests();
  const probing = spec.passes.search && (await openProbing(run));
  return new Search(run, spec.request, mixing, probing?.model ?? { source, fileDigests }, probing);
}

async function openProbing({
  text,
  source,
  described,
  ports,
  drain,
}: SearchInputs): Promise<Probing> {
  const defaultText = calibrationRequest.parse({
    default: true,
    chunks: DEFAULT_CHUNKS,
  });
  const { calibration } =
    text ?? (await openCalibration(defaultText, described.model, ports, drain));
  // The digests are known by now, and need no progress bar.
  const silent = { drain, progress: new Progress(ports.clock, () => undefined) };
  const known = await readModelInfo(described.name, source, described, silent);
  return { model: { ...known, name: described.name, source }, text: calibration };
}

function probesFor(targets: readonly Target[]): Probe[] {
  const free = targets.flatMap((target) => (target.isEstimated ? [] : target.free));
  const names = new Set(free.map(({ tensor }) => tensor.name));
  return probesOf([...names]);
}

interface Probing {
  readonly model: Parameters<typeof probeSource>[0];
  readonly text: Calibration;
}

type HashedSource = Pick<Probing['model'], 'source' | 'fileDigests'>;

class Search {
  readonly #run: SearchInputs;
  readonly #request: QuantizeRequest;
  readonly #mixing: Mixing;
  readonly #source: HashedSource;
  /** Undefined if all mixes are estimated. */
  readonly #probing: Probing | undefined;

  constructor(
    run: SearchInputs,
    request: QuantizeRequest,
    mixing: Mixing,
    source: HashedSource,
    probing: Probing | undefined,
  ) {
    this.#run = run;
    this.#request = request;
    this.#mixing = mixing;
    this.#source = source;
    this.#probing = probing;
  }

  /** The probes and the sampled rows. */
  async tasks(targets: readonly Target[]): Promise<WindowTask[]> {
    if (this.#probing === undefined) return await this.#copySamples(targets, false);
    const { model, text } = this.#probing;
    const { ports } = this.#run;
    // The download has the progress bar, or the pass whose sweep these tasks join.
    const progress = new Progress(ports.clock, () => undefined);
    const scoring = this.#scoring(text, { ...this.#run, progress });
    const probes = probesFor(targets).map(({ tensors }) => tensors);
    const probing = await probeTasks(model, probes, scoring);
    return [...probing, ...(await this.#copySamples(targets, probing.length > 0))];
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

  #scoring(text: Calibration, context: Scoring['context']): Scoring {
    const ports = { ...this.#run.ports, network: this.#run.ports.network() };
    const wanted = { chunks: GROUP_CHUNKS, tokens: PROBE_TOKENS };
    const calibration = excerptOf(text, wanted, ports.sha256);
    const { progress: steps } = context;
    return { stage: 'search', counted: PROBE_POSITIONS, calibration, context, ports, steps };
  }

  async find(targets: readonly Target[]): Promise<RecipeOutput[]> {
    const { spec, windows, report } = this.#run;
    const probes = probesFor(targets);
    const tasks = windows.sharesSweeps ? await this.tasks(targets) : [];
    const swept = windows.sharesSweeps ? runTasks(this.#run, tasks) : Promise.resolve();
    // Sampling needs the rows that a stream has yet to copy or to verify.
    const copies = tasks.filter(({ tokens: passed }) => passed === 0);
    const isCopying = copies.some((task) => windows.all.some((each) => task.needs(each)));
    if (isCopying || this.#run.ports.quarantine.isPending) await swept;
    const probing = this.#probe(probes, swept);
    // This machine samples the errors while it waits for the others' layers.
    const sampling = this.#sampleTargets(targets);
    await Promise.allSettled([probing, sampling]);
    const divergences = await probing;
    const measured = {
      probes: probes.map((probe, at) => ({ ...probe, divergence: divergences[at] ?? 0 })),
      withHeadGram: listHeadTensors(spec.passes.calibration?.model.layers ?? []),
    };
    const sensitivities = probes.map(({ label }, at) => ({ label, kld: divergences[at] ?? 0 }));
    const sampled = await sampling;
    const found: RecipeOutput[] = [];
    for (const target of targets) {
      const errors = sampled.get(target.scale) ?? new Map();
      const { output, estimatedKld } = chooseMix(target, { ...measured, errors }, this.#mixing);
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
        probes: target.isEstimated ? [] : sensitivities,
        estimatedKld: target.isEstimated ? undefined : estimatedKld,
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

  /** The divergence of each probe, once the sweep has ended. */
  async #probe(probes: readonly Probe[], swept: Promise<void>): Promise<number[]> {
    if (this.#probing === undefined) return await swept.then(() => []);
    const { spec, windows } = this.#run;
    const steps = probesJoinShortPass(spec, windows) ? 0 : searchTokens(probes.length).probes;
    const part = beginPart(this.#run, steps);
    const scoring = this.#scoring(this.#probing.text, part.context);
    await swept;
    const rounded = probes.map(({ tensors }) => tensors);
    const divergences = await probeSource(this.#probing.model, rounded, scoring);
    part.end();
    return divergences;
  }

  /** The errors of each tensor, by whether its channels are scaled. */
  async #sampleTargets(targets: readonly Target[]) {
    const sampled = new Map<boolean, Map<string, TensorErrors>>();
    for (const isScaled of new Set(targets.map(({ scale }) => scale))) {
      const free = targets.flatMap((target) => (target.scale === isScaled ? target.free : []));
      sampled.set(isScaled, await this.#errors(free, isScaled));
    }
    const [errors = new Map()] = sampled.values();
    const onGrid = [...errors.values()].filter(isOnGrid).length;
    const text = `${onGrid} of ${errors.size} matrices were trained for a 4-bit grid (QAT): Q4_0 keeps it, so they get no larger type`;
    if (onGrid > 0) this.#run.report({ type: 'notice', text });
    return sampled;
  }

  async #errors(free: Target['free'], isScaled: boolean): Promise<Map<string, TensorErrors>> {
    const { described, ports, drain } = this.#run;
    const state = this.#streamState;
    const known = state && (await this.#openKnownRanges());
    const source = (known && state.openRanges(this.#source, known)) ?? this.#run.source;
    const scales = new ChannelScales({
      channels: isScaled ? channelsOf(described) : [],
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
        scaling: scales.scalingOf(one.tensor.name, new Map()),
      };
      const sampled = await sampleErrors(wanted, { source, kernels: ports.kernels }, drain);
      return [one.tensor.name, sampled] as const;
    });
    await known?.save();
    return new Map(errors);
  }
}
