/**
 * Runs one simulated command on the coordinator, through the stages of roles/runs/run.ts.
 *
 *   Job + simulated ports ──▶ openRun ──▶ makeOutputs ──▶ scoreOutputs ──▶ finishRun
 */

import type { Importance } from '../../daemon/core/importance/importance.ts';
import { forwardOf } from '../../daemon/core/models/families.ts';
import type { OutputRequest } from '../../daemon/core/plan/plan.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import type { Outputs } from '../../daemon/core/run/outputs.ts';
import type { Destination } from '../../daemon/core/run/run-spec.ts';
import type { DescribedSource } from '../../daemon/roles/inputs/describe-source.ts';
import { measuredOf } from '../../daemon/roles/pass/measure-source.ts';
import { openRun, type Run } from '../../daemon/roles/runs/open-run.ts';
import { scoreOutputs } from '../../daemon/roles/runs/recommend.ts';
import { finishRun, makeOutputs } from '../../daemon/roles/runs/run.ts';
import type { RunResult } from '../../daemon/roles/runs/seal.ts';
import { type Session, type SessionContext, withSession } from '../../daemon/roles/runs/session.ts';
import { type QuantizeRequest, quantizeRequest } from '../../proto/requests/requests.ts';
import { OUT, SOURCE } from './fakes/coordinator-files.ts';
import type { GeneratedModel } from './model.ts';
import type { Scenario } from './scenario.ts';

/** A request for a model whose headers have been read. */
export interface Job {
  readonly request: QuantizeRequest;
  readonly open: (session: Session) => Promise<Run>;
}

export interface CommandContext extends SessionContext {
  /** Lets the simulator observe each attempt at the run. */
  readonly observe: (run: Run) => Run;
}

export interface JobResult extends RunResult {
  readonly scores: Awaited<ReturnType<typeof scoreOutputs>>;
}

export const destination: Destination = { outDir: OUT, isRelease: false };

export function runJob(job: Job, context: CommandContext): Promise<JobResult> {
  return withSession(job.request, context, async (session) => {
    const run = context.observe(await job.open(session));
    const result = await makeOutputs(run);
    const scores = await scoreOutputs(run, result);
    await finishRun(run, result);
    return { ...result, scores };
  });
}

export function baseRequest({ outputs, stream }: Scenario): QuantizeRequest {
  return quantizeRequest.parse({
    kind: 'quantize',
    source: SOURCE,
    out: OUT,
    assembly: outputs === 'collected' ? 'pooled' : outputs,
    stream: stream && !stream.workersKeep ? true : undefined,
    shareCalibration: true,
  });
}

/** Opens a run with given layouts in place of a recipe, so that its bytes are known beforehand. */
export function openWithLayouts(
  session: Session,
  described: DescribedSource,
  layOut: (importance: Importance | undefined) => readonly OutputRequest[],
): Promise<Run> {
  const summary = { ftype: parseFtype('Q8_0'), bitsPerWeight: 8.5, fallbacks: 0, notices: [] };
  const plan: Outputs['plan'] = (importance) =>
    layOut(importance).map((output) => ({ ...output, ...summary, name: output.file }));
  const outputs: Outputs = {
    request: session.request,
    plan,
    stated: [],
    planTrial: (importance) => plan(importance),
    withMixes: () => outputs,
  };
  const model = { ...described, loadForward: () => forwardOf(measuredOf(described)) };
  return openRun(session, { described, model, outputs, destination });
}

/** Quantizes a generated model with its generated imatrix. */
export function generatedJob(generated: GeneratedModel, scenario: Scenario): Job {
  const model = {
    shape: { architecture: 'simulated', layers: 1, heads: 1, kvHeads: 1, experts: 0 },
    tensors: generated.tensors,
    general: [],
    parameters: [],
    vocabulary: [],
    leftOut: [],
  };
  const described: DescribedSource = {
    model,
    whole: model,
    name: 'model',
    files: [...generated.files].map(([file, { length }]) => ({ file, bytes: length })),
    notices: [],
  };
  const importance: Importance = {
    file: 'imatrix.gguf',
    given: 'imatrix.gguf',
    dataset: undefined,
    entries: generated.importance.size,
    chunks: 1,
    misfits: new Map(),
    tensors: generated.importance,
    notices: [],
  };
  return {
    request: baseRequest(scenario),
    open: async (session) => {
      const run = await openWithLayouts(session, described, () => generated.outputs);
      return { ...run, spec: { ...run.spec, importance } };
    },
  };
}
