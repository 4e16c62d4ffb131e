/**
 * Measures how far the source diverges from itself when some of its tensors are rounded. No file is written.
 *
 *   one pass through the source ──▶ one pass in which each group of chunks is the same text, and another probe
 */

import { GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { TRIMMED_SHARE } from '../../core/mix/probes.ts';
import { trimmedDivergence } from '../../core/score/figures.ts';
import { PROBE_GAIN } from '../../core/score/precision.ts';
import { dropChecked, findChecked, keepChecked } from '../sums/finished-matrices.ts';
import { runTasks, type WindowTask } from '../windows/sweep.ts';
import { singleWindow } from '../windows/windows.ts';
import {
  createScoringTask,
  listsOf,
  type ModelInfo,
  type NamedSource,
  openSourcePass,
  prepareScored,
  type Scoring,
} from './pass.ts';

type Probed = ModelInfo & NamedSource;
/** The names of the tensors that each probe rounds. */
type Probes = readonly (readonly string[])[];

async function prepareProbes(source: Probed, probes: Probes, scoring: Scoring) {
  const { counted, calibration, ports } = scoring;
  const chunks = probes.flatMap(() => calibration.chunks);
  const repeated = { ...scoring, calibration: { ...calibration, chunks } };
  const plain = await prepareScored(source, scoring, { kind: 'reference', ...counted });
  const probed = await prepareScored(source, repeated, { kind: 'probe', ...counted, probes });
  const id = runId(ports.sha256, ['probes', plain.id, probed.id]);
  return { plain, probed, repeated, id, found: await findChecked(id, ports) };
}

async function createTasks(
  source: Probed,
  { plain, probed, repeated }: Awaited<ReturnType<typeof prepareProbes>>,
  scoring: Scoring,
) {
  const first = await openSourcePass(source, plain, scoring);
  const second = await openSourcePass(source, probed, scoring);
  const stateOf = listsOf(first);
  const reference = (chunk: number) => stateOf(chunk % GROUP_CHUNKS);
  const tasks = [
    await createScoringTask(first, scoring),
    await createScoringTask({ ...second, reference }, repeated),
  ];
  return { tasks, listOf: listsOf(second) };
}

/** Both passes, after which `probeSource` needs no weights; none if it has its results already. */
export async function probeTasks(
  source: Probed,
  probes: Probes,
  scoring: Scoring,
): Promise<WindowTask[]> {
  const prepared = await prepareProbes(source, probes, scoring);
  return prepared.found ? [] : (await createTasks(source, prepared, scoring)).tasks;
}

/**
 * The KL divergence of each probe, which later runs find stored.
 * @param scoring with one group of chunks
 */
export async function probeSource(
  source: Probed,
  probes: Probes,
  scoring: Scoring,
): Promise<number[]> {
  const { calibration, ports, context, steps } = scoring;
  const prepared = await prepareProbes(source, probes, scoring);
  const { plain, probed, id, found } = prepared;
  const divergences: number[] = found ? JSON.parse(new TextDecoder().decode(found.bytes)) : [];
  if (found === undefined) {
    steps.begin('score', (1 + probes.length) * GROUP_CHUNKS * plain.model.layers.length);
    const { tasks, listOf } = await createTasks(source, prepared, scoring);
    // They may have run during the download, through some layers or all.
    await runTasks({ ...context, windows: singleWindow }, tasks);
    for (const group of probes.keys()) {
      const compared = [];
      for (const chunk of calibration.chunks.keys()) {
        compared.push({ kind: '', numbers: await listOf(group * GROUP_CHUNKS + chunk) });
      }
      divergences.push(trimmedDivergence(compared, TRIMMED_SHARE) / PROBE_GAIN ** 2);
    }
    await source.source.checkUnchanged();
    context.homes.provenance.noteResult(() => dropChecked(id, ports));
    await keepChecked(id, new TextEncoder().encode(JSON.stringify(divergences)), ports);
  }
  for (const { files } of [plain, probed]) await files.drop();
  return divergences;
}
