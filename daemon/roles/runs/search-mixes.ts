/**
 * Finds the types of each mix that a request asks for by its size.
 *
 *   probes + errors of tensors ──▶ finalists ──▶ built, scored, deleted ──▶ the best, as an output of the recipe
 *
 * What is measured is stored, so the same command resumes. Read next: core/mix/README.md.
 */

import type { EventOf, Report } from '../../../proto/events/events.ts';
import type { Figure } from '../../../proto/events/score.ts';
import { FaultError, type FaultKind } from '../../../proto/fault.ts';
import { calibrationRequest, type QuantizeRequest } from '../../../proto/requests/requests.ts';
import { type Calibration, GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import { hex, runId } from '../../core/ids/unit-id.ts';
import type { Importance } from '../../core/importance/importance.ts';
import {
  type Finalist,
  finalistsOf,
  type TensorErrors,
  unmeasuredMix,
} from '../../core/mix/finalists.ts';
import {
  excerptOf,
  FINALIST_NAMES,
  FINALIST_TOKENS,
  PROBE_TOKENS,
  probesOf,
  searchTokens,
} from '../../core/mix/probes.ts';
import { bytesOf, type Mixing, SLACK, type Target } from '../../core/mix/targets.ts';
import { planOutputs } from '../../core/plan/outputs.ts';
import { planRun } from '../../core/plan/plan.ts';
import { plainRecipe } from '../../core/recipe/canonical.ts';
import { type RecipeOutput, recipeCalibration } from '../../core/recipe/recipe.ts';
import { withRefined } from '../../core/recipe/refined.ts';
import { renderRecipe } from '../../core/recipe/render-recipe.ts';
import { assert } from '../../util/assert.ts';
import { fetchSource } from '../inputs/fetch-source.ts';
import { openCalibration } from '../inputs/open-calibration.ts';
import { optionsOf } from '../inputs/output-options.ts';
import { findChecked, keepChecked } from '../measure/finished-matrices.ts';
import { sampleErrors } from '../quantize/sample-errors.ts';
import { TaskRunner } from '../quantize/task-runner.ts';
import { probeSource } from '../score/probe.ts';
import { knownOf, scoreFiles, sealedSource } from '../score/score-files.ts';
import { outputFaults, runFaults } from '../shared/faults.ts';
import { Progress } from '../shared/progress.ts';
import { makeOutputs } from './make-outputs.ts';
import { finalistFiles, mixingOf } from './preflight.ts';
import type { Run } from './run-ports.ts';

// With a given matrix: two rounds of the default text's kinds.
const DEFAULT_CHUNKS = 20;
const IN_THE_WAY: readonly FaultKind[] = [outputFaults.otherPlan, outputFaults.foreignFile];

/**
 * An output for each size; in a dry run with types that only have that size.
 * @param isKept whether recipes are written beside the outputs
 * @throws FaultError if the search cannot end
 */
export async function searchMixes(
  run: Run,
  importance: Importance | undefined,
  isKept: boolean,
): Promise<RecipeOutput[]> {
  const { request, source, described, ports, report, progress, drain } = run;
  if (request.kind !== 'quantize' || request.sizes === undefined) return [];
  assert(importance !== undefined, 'a request with sizes has a matrix');
  const { mixing, targets } = mixingOf(run, importance);
  for (const text of targets.flatMap(({ notices }) => notices)) report({ type: 'notice', text });
  if (request.dryRun) return targets.map((target) => unmeasuredMix(target, mixing));
  await fetchSource(source, described, progress, drain);
  const text =
    request.calibration ??
    calibrationRequest.parse({ default: true, mixed: true, chunks: DEFAULT_CHUNKS });
  const { calibration } = await openCalibration(text, described.model, ports, drain);
  const known = await knownOf(described.name, source, described, run);
  const search = new Search(
    run,
    request,
    mixing,
    { ...known, name: described.name, source },
    calibration,
  );
  return await search.find(targets, isKept);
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

  async find(targets: readonly Target[], isKept: boolean): Promise<RecipeOutput[]> {
    const { ports, report, progress, drain } = this.#run;
    const free = targets.flatMap((target) => target.free);
    const probes = probesOf([...new Set(free.map(({ tensor }) => tensor.name))]);
    const tokens = searchTokens(probes.length);
    progress.begin('search', tokens.probes + targets.length * (tokens.building + tokens.finalists));
    const divergences = await this.#part(tokens.probes, 'score', (reportPart) => {
      const steps = new Progress(ports.clock, reportPart);
      const context = { report: reportPart, progress: steps, drain, resumes: false };
      const pool = { ...ports, network: ports.network() };
      const scoring = {
        calibration: this.#excerpt(PROBE_TOKENS),
        isQuick: true,
        ports: pool,
        context,
        steps,
      };
      return probeSource(
        this.#source,
        probes.map(({ tensors }) => tensors),
        scoring,
      );
    });
    const measured = {
      probes: probes.map((probe, at) => ({ ...probe, divergence: divergences[at] ?? 0 })),
      errors: await this.#errors(free),
    };
    const found: RecipeOutput[] = [];
    for (const target of targets) {
      const finalists = finalistsOf(target, measured, this.#mixing);
      const figures = await this.#score(finalists, tokens);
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
      const recipe = isKept ? await this.#keep(output) : undefined;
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

  /** Shows the progress of one stage of `work` as that many steps of the search, and hides its files. */
  async #part<Result>(
    steps: number,
    stage: EventOf<'progress'>['stage'],
    work: (report: Report) => Promise<Result>,
  ): Promise<Result> {
    const { report, progress } = this.#run;
    let done = 0;
    const result = await work((event) => {
      if (event.type === 'notice' || event.type === 'mismatch') report(event);
      if (event.type !== 'progress' || event.stage !== stage || event.bytesTotal === 0) return;
      const more = Math.floor(steps * Math.min(1, event.bytesDone / event.bytesTotal)) - done;
      if (more <= 0) return;
      done += more;
      // Without a time remaining, it is work that an earlier run has done.
      if (event.secondsLeft !== undefined) progress.add(more);
      else progress.addEarlier(more);
    });
    progress.addEarlier(steps - done);
    return result;
  }

  async #errors(free: Target['free']): Promise<Map<string, TensorErrors>> {
    const { source, ports, drain } = this.#run;
    const errors = new Map<string, TensorErrors>();
    for (const one of free) {
      if (drain.aborted)
        throw new FaultError(runFaults.interrupted, { why: 'no mix has been found yet' });
      if (errors.has(one.tensor.name)) continue;
      const types = new Set(
        free.flatMap(({ tensor, types: own }) => (tensor === one.tensor ? own : [])),
      );
      const wanted = { ...one, types: [...types] };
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
    const { described, place, ports, progress, drain } = this.#run;
    const { model, name } = described;
    const { importance } = this.#mixing;
    const { sha256, selfTests } = ports;
    const wanted = finalists.map(({ output }, at) => ({
      ...output,
      name: FINALIST_NAMES[at] ?? '',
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
      fileDigests,
      sha256,
      selfTests,
    });
    const calibration = this.#excerpt(FINALIST_TOKENS);
    const id = runId(sha256, [
      'finalists',
      calibration.digest,
      ...plan.outputs.map((each) => hex(each.id)),
    ]);
    const earlier = await findChecked(id, ports);
    if (earlier !== undefined || finalists.length === 1) {
      progress.addEarlier(tokens.building + tokens.finalists);
      await this.#remove();
      return earlier ? JSON.parse(new TextDecoder().decode(earlier.bytes)) : [];
    }
    const sealed: EventOf<'output'>[] = [];
    await this.#part(tokens.building, 'quantize', async (reportPart) => {
      const report: Report = (event) =>
        event.type === 'output' ? sealed.push(event) : reportPart(event);
      const context = { report, progress: new Progress(ports.clock, reportPart) };
      const make = (overwrite: boolean) => {
        const request = { ...this.#request, assembly: undefined, overwrite };
        const runner = new TaskRunner(ports.kernels);
        const run = { ...this.#run, ...context };
        return makeOutputs({ ...run, request, previous: [], outputs, plan, runner });
      };
      await make(false).catch(async (error: unknown) => {
        // The names are the search's own, so what another search has left under them may go.
        if (!(error instanceof FaultError) || !IN_THE_WAY.includes(error.kind)) throw error;
        await this.#remove();
        await make(this.#request.overwrite);
      });
    });
    const files = outputs.map(({ file }) => {
      const made = sealedSource(
        sealed.filter((each) => each.file === file),
        place,
        ports,
      );
      return {
        name: file,
        use: <Result>(work: (open: typeof made) => Promise<Result>) => work(made),
      };
    });
    const scores = await this.#part(tokens.finalists, 'score', (report) => {
      const use: (typeof files)[number]['use'] = (work) => work(this.#run.source);
      const text = { calibration, kinds: calibration.chunks.map(() => 'calibration'), notices: [] };
      const context = { report, drain, progress: new Progress(ports.clock, report) };
      const options = {
        source: { ...this.#source, use, keepSource: true },
        files,
        text,
        isQuick: true,
      };
      return scoreFiles(options, { ...ports, network: ports.network() }, context);
    });
    const figures = scores.map(({ all }) => all.kld);
    await keepChecked(id, new TextEncoder().encode(JSON.stringify(figures)), ports);
    await this.#remove();
    return figures;
  }

  async #remove(): Promise<void> {
    const directory = await this.#run.ports.openOutputs(this.#run.place);
    try {
      for (const { file } of finalistFiles(this.#run)) {
        const there = await directory.open(file, 0, { overwrite: false });
        await there.close();
        // Overwriting removes only what is unfinished.
        if (there.state === 'sealed') await directory.unseal(file);
        await (await directory.open(file, 0, { overwrite: true })).close();
      }
    } finally {
      await directory.close();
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
