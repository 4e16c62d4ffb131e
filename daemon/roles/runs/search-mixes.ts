/**
 * Finds the types of each mix that a request asks for by its size.
 *
 *   probes + errors of tensors ──▶ finalists ──▶ made and scored at the layers' homes ──▶ the best, as an output of the recipe
 *
 * What is measured is stored, so the same command resumes. Read next: core/mix/README.md.
 */

import { uncorrectedNotice } from '../../../proto/corrections.ts';
import type { Report } from '../../../proto/events/events.ts';
import type { Figure, FileScore } from '../../../proto/events/score.ts';
import { FaultError } from '../../../proto/fault.ts';
import { calibrationRequest, type QuantizeRequest } from '../../../proto/requests/requests.ts';
import { type Calibration, GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import { digestFields, hex, runId } from '../../core/ids/unit-id.ts';
import { ChannelScales } from '../../core/importance/channel-scales.ts';
import type { Importance } from '../../core/importance/importance.ts';
import { findOverflows } from '../../core/importance/overflow.ts';
import { avoidOverflow } from '../../core/mix/avoid-overflow.ts';
import { sampleOf } from '../../core/mix/errors.ts';
import {
  type Finalist,
  finalistsOf,
  isOnGrid,
  type TensorErrors,
  unmeasuredMix,
} from '../../core/mix/finalists.ts';
import {
  excerptOf,
  FINALIST_TOKENS,
  PROBE_TOKENS,
  type Probe,
  probesOf,
  searchTokens,
} from '../../core/mix/probes.ts';
import { bytesOf, type Mixing, SLACK, type Target } from '../../core/mix/targets.ts';
import { planOutputs } from '../../core/plan/outputs.ts';
import { type Plan, planRun } from '../../core/plan/plan.ts';
import { plainRecipe } from '../../core/recipe/canonical.ts';
import { type RecipeOutput, recipeCalibration } from '../../core/recipe/recipe.ts';
import { withRefined } from '../../core/recipe/refined.ts';
import { renderRecipe } from '../../core/recipe/render-recipe.ts';
import type { OutputFile } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { channelsOf } from '../inputs/describe-source.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { openCalibration } from '../inputs/open-calibration.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { findChecked, keepChecked } from '../measure/finished-matrices.ts';
import { FinalistBlocks, scratchBytes } from '../quantize/finalist-blocks.ts';
import { sampleErrors } from '../quantize/sample-errors.ts';
import type { Scoring } from '../score/pass.ts';
import { probeSource, streamProbes } from '../score/probe.ts';
import { referenceJobs } from '../score/reference-jobs.ts';
import { knownOf, type Scored, scoreFiles } from '../score/score-files.ts';
import { runFaults } from '../shared/faults.ts';
import { Progress } from '../shared/progress.ts';
import type { StreamJob } from '../stream/source-stream.ts';
import type { Streaming } from '../stream/streaming.ts';
import { finalistFiles, mixingOf } from './preflight.ts';
import type { Run } from './run-ports.ts';

// With a given matrix: two rounds of the default text's kinds.
const DEFAULT_CHUNKS = 20;

/**
 * An output for each size; in a dry run with types that only have that size.
 * @throws FaultError if the search cannot end
 */
export async function searchMixes(
  run: Run,
  importance: Importance | undefined,
): Promise<RecipeOutput[]> {
  const { request, source, described, streaming, report, progress, drain } = run;
  if (request.kind !== 'quantize' || request.sizes === undefined) return [];
  assert(importance !== undefined, 'a request with sizes has a matrix');
  const { mixing, targets: asked } = mixingOf(run, importance);
  const isCorrected = described.corrections.has('f16-overflow');
  const targets = isCorrected ? asked.map((target) => avoidOverflow(target, importance)) : asked;
  for (const text of targets.flatMap(({ notices }) => notices)) report({ type: 'notice', text });
  if (request.dryRun) return targets.map((target) => unmeasuredMix(target, mixing));
  if (streaming === undefined) await fetchSource(source, described, progress, drain);
  const search = await openSearch(run, request, mixing);
  await streaming?.stream.run(await search.jobs(targets, streaming));
  const mixes = await search.find(targets);
  const types = isCorrected ? [] : mixes.flatMap(mixing.plan).flatMap((file) => [...file.types]);
  if (findOverflows(types, importance).length > 0)
    report({ type: 'notice', text: uncorrectedNotice('f16-overflow') });
  return mixes;
}

/** What a search needs of a streamed source before it has finalists; the values of the importance do not matter. */
export async function searchJobs(run: Run, importance: Importance): Promise<StreamJob[]> {
  const { request, streaming } = run;
  if (request.kind !== 'quantize' || request.sizes === undefined || !streaming) return [];
  const { mixing, targets } = mixingOf(run, importance);
  return await (await openSearch(run, request, mixing)).jobs(targets, streaming);
}

async function openSearch(run: Run, request: QuantizeRequest, mixing: Mixing): Promise<Search> {
  const { source, described, ports, drain } = run;
  const text =
    request.calibration ??
    calibrationRequest.parse({ default: true, mixed: true, chunks: DEFAULT_CHUNKS });
  const { calibration } = await openCalibration(text, described.model, ports, {
    signal: drain,
    corrections: described.corrections,
  });
  const known = await knownOf(described.name, source, described, run);
  return new Search(run, request, mixing, { ...known, name: described.name, source }, calibration);
}

function probesFor(targets: readonly Target[]): Probe[] {
  const free = targets.flatMap((target) => target.free);
  return probesOf([...new Set(free.map(({ tensor }) => tensor.name))]);
}

type Probed = Parameters<typeof probeSource>[0];

class Search {
  readonly #run: Run;
  readonly #request: QuantizeRequest;
  readonly #mixing: Mixing;
  readonly #source: Probed;
  readonly #text: Calibration;

  constructor(
    run: Run,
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
  async jobs(targets: readonly Target[], streaming: Streaming): Promise<StreamJob[]> {
    const { stream } = streaming;
    const context = { ...this.#run, stream };
    const scoring = this.#probing(context);
    const probes = probesFor(targets).map(({ tensors }) => tensors);
    const probing = await streamProbes(this.#source, probes, scoring);
    if (probing.length === 0) return [];
    const options = { text: this.#finalistText, stage: 'search' } as const;
    const reference = await referenceJobs(this.#run, options, scoring.ports, context);
    const sampled = new Set(targets.flatMap(({ free }) => free.map(({ tensor }) => tensor)));
    const ranges = [...sampled].flatMap(sampleOf).flatMap((group) => group.ranges);
    return [...probing, ...reference, streaming.excerptJob(ranges)];
  }

  #probing(context: Scoring['context']): Scoring {
    const ports = { ...this.#run.ports, network: this.#run.ports.network() };
    const calibration = this.#excerpt(PROBE_TOKENS);
    return { stage: 'search', calibration, context, ports, steps: context.progress };
  }

  get #finalistText() {
    const excerpt = this.#excerpt(FINALIST_TOKENS);
    // With short chunks the probes have the same text, and would delete the source's pass for the finalists.
    const own = digestFields(this.#run.ports.sha256, ['finalists', excerpt.digest]);
    const calibration = excerpt.chunkTokens > PROBE_TOKENS ? excerpt : { ...excerpt, digest: own };
    return { calibration, kinds: calibration.chunks.map(() => 'calibration'), notices: [] };
  }

  async find(targets: readonly Target[]): Promise<RecipeOutput[]> {
    const { report, progress, isRelease, streaming } = this.#run;
    const probes = probesFor(targets);
    const tokens = searchTokens(probes.length);
    progress.begin('search', tokens.probes + targets.length * (tokens.building + tokens.finalists));
    const rounded = probes.map(({ tensors }) => tensors);
    const probing = this.#part(tokens.probes, (context) =>
      probeSource(this.#source, rounded, this.#probing(context)),
    );
    // This machine samples the errors while it waits for the others' layers.
    const sampling = this.#errorsByMethod(targets);
    await Promise.allSettled([probing, sampling]);
    const divergences = await probing;
    const measured = {
      probes: probes.map((probe, at) => ({ ...probe, divergence: divergences[at] ?? 0 })),
    };
    const byMethod = await sampling;
    const found: RecipeOutput[] = [];
    const rounds = targets.map((target) => {
      const errors = byMethod.get(target.method) ?? new Map();
      return { target, finalists: finalistsOf(target, { ...measured, errors }, this.#mixing) };
    });
    // A streamed source is downloaded once for the finalists of all sizes.
    const rivals = rounds.flatMap(({ finalists }) => (finalists.length > 1 ? finalists : []));
    const together = streaming && (await this.#score(rivals, tokens));
    for (const { target, finalists } of rounds) {
      const figures = together
        ? finalists.flatMap((each) => together[rivals.indexOf(each)] ?? [])
        : await this.#score(finalists, tokens);
      const scored = finalists.map(({ way }, at) => ({ way, kld: figures[at] }));
      const least = Math.min(...figures.map(({ value }) => value));
      const best =
        finalists[
          Math.max(
            0,
            figures.findIndex(({ value }) => value === least),
          )
        ];
      assert(best !== undefined, 'a size has a finalist');
      const { output, way } = best;
      const bytes = bytesOf(this.#mixing.plan(output));
      // A release has one recipe for all its outputs.
      const recipe = isRelease ? undefined : await this.#keep(output);
      const sensitivities = measured.probes.map(({ label, divergence }) => ({
        label,
        kld: divergence,
      }));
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

  /** Shows the progress of the passes of `work` as that many steps of the search, and hides their scores. */
  async #part<Result>(
    steps: number,
    work: (context: Scoring['context']) => Promise<Result>,
  ): Promise<Result> {
    const { ports, report, progress, drain, homes, streaming } = this.#run;
    let done = 0;
    const own: Report = (event) => {
      if (event.type === 'notice') report(event);
      if (event.type !== 'progress' || event.stage !== 'score' || event.bytesTotal === 0) return;
      const more = Math.floor(steps * Math.min(1, event.bytesDone / event.bytesTotal)) - done;
      if (more <= 0) return;
      done += more;
      // Without a time remaining, it is work that an earlier run has done.
      if (event.secondsLeft !== undefined) progress.add(more);
      else progress.addEarlier(more);
    };
    const result = await work({
      report: own,
      progress: new Progress(ports.clock, own),
      drain,
      homes,
      stream: streaming?.stream,
    });
    progress.addEarlier(steps - done);
    return result;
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
    const { described, streaming, ports, drain } = this.#run;
    const source = streaming?.excerpts ?? this.#run.source;
    const scales = new ChannelScales({
      channels: method ? channelsOf(described) : [],
      tensors: described.model.tensors,
      importance: this.#mixing.importance.tensors,
      sha256: ports.sha256,
    });
    const errors = new Map<string, TensorErrors>();
    for (const one of free) {
      if (drain.aborted)
        throw new FaultError(runFaults.interrupted, { why: 'no mix has been found yet' });
      if (errors.has(one.tensor.name)) continue;
      const types = new Set(
        free.flatMap(({ tensor, types: own }) => (tensor === one.tensor ? own : [])),
      );
      const wanted = {
        ...one,
        types: [...types],
        method,
        scaling: scales.scalingOf(one.tensor.name, new Map()),
      };
      errors.set(
        one.tensor.name,
        await sampleErrors(wanted, { source, kernels: ports.kernels }, drain),
      );
    }
    return errors;
  }

  /** The KL divergence of each; not computed if there is only one. All are made from one read of the source. */
  async #score(
    finalists: readonly Finalist[],
    tokens: ReturnType<typeof searchTokens>,
  ): Promise<Figure[]> {
    const { described, ports, progress } = this.#run;
    const { model, name } = described;
    const { importance } = this.#mixing;
    const { sha256, selfTests } = ports;
    const wanted = finalists.map(({ output }, at) => ({
      ...output,
      name: `finalist-${at + 1}`,
      refine: undefined,
    }));
    const whole = { stem: undefined, parts: undefined, keepSplit: false, overrides: [] };
    const outputs = planOutputs(model, name, wanted, {
      ...optionsOf(this.#request),
      ...whole,
      importance,
    });
    const { fileDigests } = this.#source;
    const plan = planRun({
      tensors: model.tensors,
      outputs,
      importance: importance.tensors,
      channels: () => channelsOf(described),
      fileDigests,
      sha256,
      selfTests,
    });
    const id = runId(sha256, [
      'finalists',
      this.#finalistText.calibration.digest,
      ...plan.outputs.map((each) => hex(each.id)),
    ]);
    const earlier = await findChecked(id, ports);
    if (earlier !== undefined || finalists.length <= 1) {
      progress.addEarlier(tokens.building + tokens.finalists);
      await this.#withScratch(0, async () => undefined);
      return earlier ? JSON.parse(new TextDecoder().decode(earlier.bytes)) : [];
    }
    const scores = await this.#withScratch(scratchBytes(plan), (scratch) => {
      const blocks = new FinalistBlocks({ ...this.#run, ...ports, plan, scratch });
      return this.#scoreBlocks(blocks, { plan, id }, tokens).finally(() => blocks.settled());
    });
    const figures = scores.map(({ all }) => all.kld);
    await keepChecked(id, new TextEncoder().encode(JSON.stringify(figures)), ports);
    return figures;
  }

  async #scoreBlocks(
    blocks: FinalistBlocks,
    { plan, id }: { plan: Plan; id: string },
    tokens: ReturnType<typeof searchTokens>,
  ): Promise<FileScore[]> {
    const { ports, homes, streaming, progress, report } = this.#run;
    const network = ports.network();
    let done = 0;
    const onDone = (share: number): void => {
      const more = Math.floor(tokens.building * Math.min(1, share)) - done;
      done += more;
      progress.add(more);
    };
    homes.settle('search', false);
    const onNotice = (text: string): void => report({ type: 'notice', text });
    const { forward } = this.#mixing;
    const building = { forward, homes, network, run: id, repeats: ports.repeats, onDone, onNotice };
    // The blocks of a streamed source are made when their layer is scored.
    if (streaming === undefined) await blocks.build(building);
    onDone(1);
    const files = plan.outputs.map((output): Scored => {
      const { source, ...found } = blocks.open(output);
      return { ...found, name: output.file, use: (work) => work(source) };
    });
    const use: Scored['use'] = (work) => work(this.#run.source);
    const source = { ...this.#source, use, keepSource: true };
    const text = this.#finalistText;
    const { corrections } = this.#run.described;
    return await this.#part(tokens.finalists, (context) =>
      scoreFiles(
        { source, files, text, stage: 'search', corrections },
        { ...ports, network },
        context,
      ),
    );
  }

  /** An unfinished file beside the outputs, whose disk has the space. What a search has left there is deleted. */
  async #withScratch<Result>(
    bytes: number,
    use: (scratch: Pick<OutputFile, 'read' | 'write'> & { path: string }) => Promise<Result>,
  ): Promise<Result> {
    const { ports, place } = this.#run;
    const files = finalistFiles(this.#run).map(({ file }) => file);
    const directory = await ports.openOutputs(place);
    const remove = async (file: string): Promise<void> => {
      const there = await directory.open(file, 0, { overwrite: false });
      await there.close();
      // Version 0.3.0 sealed its finalists, and overwriting removes only what is unfinished.
      if (there.state === 'sealed') await directory.unseal(file);
      await (await directory.open(file, 0, { overwrite: true })).close();
    };
    const [name = ''] = files;
    let file: OutputFile | undefined;
    try {
      for (const each of files) await remove(each);
      file = await directory.open(name, bytes, { overwrite: true });
      if (bytes > 0) await file.restart(new Uint8Array(0), new Uint8Array(0));
      const [read, write] = [file.read.bind(file), file.write.bind(file)];
      return await use({ read, write, path: `${place}/${name}.part` });
    } finally {
      await file?.close();
      await remove(name).finally(() => directory.close());
    }
  }

  /** @returns the path of the recipe; undefined if another one, which its user may have edited, is in the way */
  async #keep(output: RecipeOutput): Promise<string | undefined> {
    const { described, place, ports, report } = this.#run;
    const { calibration, overwrite } = this.#request;
    const recipe = {
      // A file that the user has named is the refined twin alone.
      outputs: this.#request.file === undefined ? [output] : withRefined([output], this.#request),
      calibration: calibration && recipeCalibration(calibration),
    };
    const text = renderRecipe(plainRecipe(recipe));
    const file = `${described.name}-${output.name}.toml`;
    const folder = ports.openFolder(place);
    const there = overwrite ? undefined : await folder.read(file);
    if (there !== undefined && new TextDecoder().decode(there) !== text) {
      report({
        type: 'notice',
        text: `${file} contains a different recipe and was kept; add --overwrite to replace it`,
      });
      return undefined;
    }
    await folder.write(file, new TextEncoder().encode(text));
    return `${place}/${file}`;
  }
}
