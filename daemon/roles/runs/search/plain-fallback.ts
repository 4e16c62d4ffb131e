/**
 * Also writes the plain type that has clearly beaten a mix, so that the user gets the better file.
 *
 *   scores of the mixes and their trials ──▶ a second run with the first one's imatrix ──▶ the files of both
 */

import type { Report } from '../../../../proto/events/events.ts';
import { FaultError, isOneOf } from '../../../../proto/fault.ts';
import type { QuantizeRequest } from '../../../../proto/requests/requests.ts';
import { isClearlyBetter } from '../../../core/advice/best-file.ts';
import { runId } from '../../../core/ids/unit-id.ts';
import type { RecipeOutput } from '../../../core/recipe/recipe.ts';
import { quantizedOutputs } from '../../../core/run/outputs.ts';
import { optionsOf } from '../../inputs/output-options.ts';
import { outputFaults } from '../../shared/faults.ts';
import { openRun, type Run } from '../open-run.ts';
import { findEvent, type RunResult } from '../seal.ts';
import { withSession } from '../session.ts';
import type { Scores } from './trial-files.ts';

interface ScoredResult {
  readonly result: RunResult;
  readonly scores: Scores;
}

/** The command did not name these files, so they never replace one, and never fail the run. */
const OBSTACLES = [outputFaults.otherPlan, outputFaults.foreignFile, outputFaults.notEnoughDisk];

/** @param make makes the outputs of a run, and finishes it */
export async function addBetterPlainTypes(
  run: Run,
  scored: ScoredResult,
  make: (plain: Run) => Promise<RunResult>,
): Promise<ScoredResult> {
  const { request, plainTypes } = run.spec;
  const imatrix = findEvent(scored.result, 'imatrix');
  if (request.kind !== 'quantize' || imatrix === undefined) return scored;
  const outputs = [...scored.result.blocks.outputs];
  const scores = new Map(scored.scores.outputs);
  for (const { name, file } of scored.result.blocks.outputs) {
    const [own, plain] = [scores.get(file), plainTypes.get(name)];
    const trial = scored.scores.plainTypes?.find((each) => each.name === plain?.name);
    if (!own || !plain || !trial || !isClearlyBetter(trial.kld, own.all.kld)) continue;
    if (outputs.some((output) => output.name === plain.name)) continue;
    const made = await makePlain(run, plainRequest(request, plain, imatrix.path), plain, make);
    const [first] = made;
    if (first !== undefined) scores.set(first.file, scored.scores.trials?.get(plain.name));
    outputs.push(...made);
  }
  const result = { ...scored.result, blocks: { ...scored.result.blocks, outputs } };
  return { result, scores: { ...scored.scores, outputs: scores } };
}

function plainRequest(
  request: QuantizeRequest,
  { name }: RecipeOutput,
  imatrix: string,
): QuantizeRequest {
  return {
    ...request,
    file: request.file?.replace(/\.gguf$/, `-${name}.gguf`),
    imatrix: { path: imatrix, given: imatrix },
    calibration: undefined,
    sizes: undefined,
    best: undefined,
    refine: undefined,
    scoreChunks: undefined,
    overwrite: false,
  };
}

async function makePlain(
  run: Run,
  request: QuantizeRequest,
  plain: RecipeOutput,
  make: (plain: Run) => Promise<RunResult>,
): Promise<RunResult['blocks']['outputs']> {
  const { spec, described, drain } = run;
  const { command, sha256 } = run.ports;
  // Each run resumes from a state of its own.
  const planDigest = runId(sha256, [command?.planDigest ?? '', plain.name]);
  const ports = { ...run.ports, command: command && { ...command, planDigest } };
  const report: Report = (event) => {
    if (event.type === 'output' || event.type === 'progress') run.report(event);
  };
  const options = { ...optionsOf(request), hasImprovedOutputs: true };
  const quantization = { request, recipe: { outputs: [plain] }, stated: [plain], options };
  const selection = {
    described: { ...described, encoders: undefined },
    model: spec.source,
    outputs: quantizedOutputs(quantization, described, []),
    destination: spec,
  };
  try {
    return await withSession(request, { ports, report, drain }, async (session) => {
      const { blocks } = await make(await openRun(session, selection));
      return blocks.outputs;
    });
  } catch (error) {
    if (!(error instanceof FaultError) || !isOneOf(error.kind, OBSTACLES)) throw error;
    run.report({ type: 'notice', text: `plain ${plain.name} was not written: ${error.message}` });
    return [];
  }
}
