/**
 * The passes of a search and of scores in a simulated cluster: probes, then files whose blocks stay at their homes.
 *
 *   WorldModel + the ports of a run ──▶ search ──▶ its figures as text, which must be those of one machine
 */

import { vocabularyOf } from '../../daemon/core/calibration/vocabulary.ts';
import { parseCompat } from '../../daemon/core/importance/importance-keys.ts';
import { planOutputs } from '../../daemon/core/plan/outputs.ts';
import { planRun } from '../../daemon/core/plan/plan.ts';
import { parseFtype } from '../../daemon/core/recipe/ftypes.ts';
import { defaultOptions } from '../../daemon/core/recipe/type-rules.ts';
import type { Source } from '../../daemon/ports/index.ts';
import type { MeasurePorts } from '../../daemon/roles/measure/prepare-measure.ts';
import type { Scored, Scoring } from '../../daemon/roles/score/pass.ts';
import { probeSource, probeTasks } from '../../daemon/roles/score/probe.ts';
import { scoreFiles } from '../../daemon/roles/score/score-files.ts';
import { scratchBytes } from '../../daemon/roles/score/scratch-blocks.ts';
import { openTrials } from '../../daemon/roles/score/trials.ts';
import { Progress } from '../../daemon/roles/shared/progress.ts';
import { runTasks } from '../../daemon/roles/windows/sweep.ts';
import { ALL_CORRECTIONS } from '../../proto/corrections.ts';
import { isSigned } from './daemons.ts';
import { CHUNK_TOKENS, calibrationIds, type WorldModel } from './measured-model.ts';
import { sha256 } from './sha256.ts';

export const SCRATCH = 'scratch';
// No calibration has this many chunks, so none of these is bad.
const FIRST_CHUNK = 280;
const PROBES = [['blk.0.ffn_down.weight'], ['blk.5.attn_q.weight', 'token_embd.weight']];

interface SearchParts {
  readonly world: WorldModel;
  readonly source: Source;
  readonly ports: MeasurePorts;
  readonly context: Scoring['context'];
  /** The share of tasks that are made twice. */
  readonly repeats: number;
  /** Makes the scratch file of the coordinator's machine. */
  readonly allocate: (bytes: number) => Uint8Array;
}

export async function search({
  world,
  source,
  ports,
  context,
  repeats: share,
  allocate,
}: SearchParts): Promise<string> {
  const { model, checkpoint, fileDigests, forward } = world;
  const known = {
    name: 'world',
    described: { model, files: checkpoint.files },
    checkpoint,
    fileDigests,
  };
  const steps = new Progress(ports.clock, context.report);
  const scoring = {
    stage: 'search',
    arithmetic: { precision: 'BF16' },
    calibration: textOf(world, 16),
    ports,
    context,
    steps,
  } as const;
  if (context.windows.deletesFiles)
    await runTasks(context, await probeTasks({ ...known, source }, PROBES, scoring));
  const divergences = await probeSource({ ...known, source }, PROBES, scoring, 0);
  const request = describeTrials(world);
  const plan = planRun(request);
  const bytes = allocate(scratchBytes(plan));
  const scratch = {
    path: SCRATCH,
    read: async (at: number, into: Uint8Array) => into.set(bytes.subarray(at, at + into.length)),
    write: async (at: number, blocks: Uint8Array) => bytes.set(blocks, at),
  };
  const { network } = ports;
  const { files, close } = openTrials({
    ...ports,
    ...context,
    request,
    plan,
    source,
    scratch,
    forward,
    provenance: context.homes.provenance,
    cluster: network && { network, run: 'f'.repeat(32), isSigned },
    repeats: { share, draw: () => 0.5, onMismatch: () => undefined },
    checkSource: () => source.checkUnchanged(),
    onNotice: () => undefined,
  });
  // The second group of each file is short.
  const calibration = textOf(world, 19);
  const text = { calibration, kinds: calibration.chunks.map(() => 'text'), notices: [] };
  const use: Scored['use'] = (work) => work(source);
  const options = {
    source: { ...known, use, keepSource: true },
    files,
    text,
    stage: 'search',
    arithmetic: { precision: 'BF16' },
    corrections: ALL_CORRECTIONS,
  } as const;
  const scores = await scoreFiles(options, ports, context).finally(close);
  return JSON.stringify([divergences, scores]);
}

function describeTrials({ model, fileDigests }: WorldModel) {
  const wanted = ['Q4_0', 'Q5_1', 'Q8_0'].map((name) => {
    return { name, ftype: parseFtype(name), options: defaultOptions };
  });
  const options = { allowRequantize: false, keepSplit: false, overrides: [], dryRun: false };
  const outputs = planOutputs(model, 'world', wanted, {
    ...options,
    importance: undefined,
    compat: parseCompat(undefined),
  });
  return { tensors: model.tensors, outputs, fileDigests, sha256 };
}

function textOf({ model }: WorldModel, count: number): Scoring['calibration'] {
  const ids = calibrationIds(FIRST_CHUNK + count).subarray(FIRST_CHUNK * CHUNK_TOKENS);
  const chunks = Array.from({ length: count }, (_, at) =>
    ids.slice(at * CHUNK_TOKENS, (at + 1) * CHUNK_TOKENS),
  );
  const [digest, { bos }] = [sha256(Uint8Array.of(count)), vocabularyOf(model)];
  return { chunks, chunkTokens: CHUNK_TOKENS, reserve: [], datasets: [], digest, bos };
}
