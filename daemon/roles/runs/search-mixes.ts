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
import { findTargets, type MixTargets, type Outputs } from '../../core/run/outputs.ts';
import type { LayerWindow } from '../../core/run/windows.ts';
import type { OutputFile } from '../../ports/index.ts';
import { assert } from '../../util/assert.ts';
import { channelsOf } from '../inputs/describe-source.ts';
import { openCalibration } from '../inputs/open-calibration.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { dropChecked, findChecked, keepChecked } from '../measure/finished-matrices.ts';
import { FinalistBlocks, scratchBytes } from '../quantize/finalist-blocks.ts';
import { sampleErrors } from '../quantize/sample-errors.ts';
import type { Scoring } from '../score/pass.ts';
import { probeSource, probeTasks } from '../score/probe.ts';
import { referenceAhead } from '../score/reference-ahead.ts';
import { knownOf, type Scored, scoreFiles } from '../score/score-files.ts';
import { runFaults } from '../shared/faults.ts';
import { Progress } from '../shared/progress.ts';
import type { WindowTask } from '../windows/windows.ts';
import { finalistFiles } from './disk-plan.ts';
import type { Run } from './open-run.ts';

// With a given matrix: two rounds of the default text's kinds.
const DEFAULT_CHUNKS = 20;

/**
 * The second stage: the run's outputs, with a mix for each of its sizes.
 * @throws FaultError if the search cannot end
 */
export async function chooseTypes(run: Run, importance: Importance | undefined): Promise<Outputs> {
  const { spec, source, described, windows, report, progress, drain } = run;
  const found = reportTargets(run, importance);
  if (found === undefined) return spec.outputs;
  const { mixing, targets } = found;
  await windows.download(source, described, progress, drain);
  const search = await openSearch(run, mixing);
  await windows.sweepAhead(() => search.tasks(targets));
  const mixes = await search.find(targets);
  const isCorrected = described.corrections.has('f16-overflow');
  const types = isCorrected ? [] : mixes.flatMap(mixing.plan).flatMap((file) => [...file.types]);
  if (findOverflows(types, importance).length > 0)
    report({ type: 'notice', text: uncorrectedNotice('f16-overflow') });
  return spec.outputs.withMixes(mixes);
}

/** As `chooseTypes` without a search: the mixes have the right sizes, but not the best types. */
export function guessTypes(run: Run): Outputs {
  const { outputs, importance } = run.spec;
  const found = reportTargets(run, importance);
  if (found === undefined) return outputs;
  return outputs.withMixes(found.targets.map((target) => unmeasuredMix(target, found.mixing)));
}

/** What a search needs of the source before it has finalists; the values of the importance do not matter. */
export async function searchTasks(run: Run): Promise<WindowTask[]> {
  const { search } = run.spec.expected;
  return search ? await (await openSearch(run, search.mixing)).tasks(search.targets) : [];
}

function reportTargets(
  { spec, report }: Run,
  importance: Importance | undefined,
): MixTargets | undefined {
  const { outputs, source, expected } = spec;
  const found =
    importance === spec.importance ? expected.search : findTargets(outputs, source, importance);
  if (found === undefined) return undefined;
  const { mixing } = found;
  const targets = source.corrections.has('f16-overflow')
    ? found.targets.map((target) => avoidOverflow(target, mixing.importance))
    : found.targets;
  for (const text of targets.flatMap(({ notices }) => notices)) report({ type: 'notice', text });
  return { mixing, targets };
}

async function openSearch(run: Run, mixing: Mixing): Promise<Search> {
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
  const known = await knownOf(described.name, source, described, run);
  const probed = { ...known, name: described.name, source };
  return new Search(run, spec.request, mixing, probed, calibration);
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
  async tasks(targets: readonly Target[]): Promise<WindowTask[]> {
    const { source, windows } = this.#run;
    const scoring = this.#probing(this.#run);
    const probes = probesFor(targets).map(({ tensors }) => tensors);
    const probing = await probeTasks(this.#source, probes, scoring);
    if (probing.length === 0) return [];
    const options = { text: this.#finalistText, stage: 'search' } as const;
    const reference = await referenceAhead(this.#run, options, scoring.ports, this.#run);
    const sampled = new Set(targets.flatMap(({ free }) => free.map(({ tensor }) => tensor)));
    const ranges = [...sampled].flatMap(sampleOf).flatMap((group) => group.ranges);
    return [...probing, ...reference, ...windows.keepRanges(ranges, source)];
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
    const { spec, disk, report, progress } = this.#run;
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
    // One sweep for the finalists of all sizes saves downloads.
    const rivals = rounds.flatMap(({ finalists }) => (finalists.length > 1 ? finalists : []));
    const together = disk.batchesFinalists && (await this.#score(rivals, tokens));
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
      const recipe = spec.isRelease ? undefined : await this.#keep(output);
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
    const { ports, report, progress, drain, homes, windows } = this.#run;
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
      windows,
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
    const { described, windows, ports, drain } = this.#run;
    const source = windows.keptRanges(this.#run.source);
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
    this.#run.homes.provenance.noteResult(() => dropChecked(id, ports));
    await keepChecked(id, new TextEncoder().encode(JSON.stringify(figures)), ports);
    return figures;
  }

  async #scoreBlocks(
    blocks: FinalistBlocks,
    { plan, id }: { plan: Plan; id: string },
    tokens: ReturnType<typeof searchTokens>,
  ): Promise<FileScore[]> {
    const { ports, homes, progress, report } = this.#run;
    const network = ports.network();
    let done = 0;
    const onDone = (share: number): void => {
      const more = Math.floor(tokens.building * Math.min(1, share)) - done;
      done += more;
      progress.add(more);
    };
    const onNotice = (text: string): void => report({ type: 'notice', text });
    const { forward } = this.#mixing;
    const building = { forward, homes, network, run: id, repeats: ports.repeats, onDone, onNotice };
    const build = (window: LayerWindow) => blocks.build({ ...building, window });
    const files = plan.outputs.map((output): Scored => {
      const { source, ...found } = blocks.open(output);
      return { ...found, build, name: output.file, use: (work) => work(source) };
    });
    const use: Scored['use'] = (work) => work(this.#run.source);
    const source = { ...this.#source, use, keepSource: true };
    const text = this.#finalistText;
    const { corrections } = this.#run.described;
    const scores = await this.#part(tokens.finalists, (context) =>
      scoreFiles(
        { source, files, text, stage: 'search', corrections },
        { ...ports, network },
        context,
      ),
    );
    onDone(1);
    return scores;
  }

  /** An unfinished file beside the outputs, whose disk has the space. What a search has left there is deleted. */
  async #withScratch<Result>(
    bytes: number,
    use: (scratch: Pick<OutputFile, 'read' | 'write'> & { path: string }) => Promise<Result>,
  ): Promise<Result> {
    const {
      ports,
      described,
      spec: { outDir },
    } = this.#run;
    const files = finalistFiles(described.name).map(({ file }) => file);
    const directory = await ports.openOutputs(outDir);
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
      return await use({ read, write, path: `${outDir}/${name}.part` });
    } finally {
      await file?.close();
      await remove(name).finally(() => directory.close());
    }
  }

  /** @returns the path of the recipe; undefined if another one, which its user may have edited, is in the way */
  async #keep(output: RecipeOutput): Promise<string | undefined> {
    const {
      spec: { outDir },
      described,
      homes,
      ports,
      report,
    } = this.#run;
    const { calibration, overwrite } = this.#request;
    const recipe = {
      // A file that the user has named is the refined twin alone.
      outputs: this.#request.file === undefined ? [output] : withRefined([output], this.#request),
      calibration: calibration && recipeCalibration(calibration),
    };
    const text = renderRecipe(plainRecipe(recipe));
    const file = `${described.name}-${output.name}.toml`;
    const folder = ports.openFolder(outDir);
    const there = overwrite ? undefined : await folder.read(file);
    if (there !== undefined && new TextDecoder().decode(there) !== text) {
      report({
        type: 'notice',
        text: `${file} contains a different recipe and was kept; add --overwrite to replace it`,
      });
      return undefined;
    }
    await folder.write(file, new TextEncoder().encode(text));
    homes.provenance.noteResult(() => folder.remove(file));
    return `${outDir}/${file}`;
  }
}
