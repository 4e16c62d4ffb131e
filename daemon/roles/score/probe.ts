/**
 * Measures how far the source diverges from itself when some of its tensors are rounded. No file is written.
 *
 *   one pass through the source ──▶ one pass in which each group of chunks is the same text, and another probe
 */

import { GROUP_CHUNKS } from '../../core/calibration/chunks.ts';
import { runId } from '../../core/ids/unit-id.ts';
import { scoreOf } from '../../core/score/figures.ts';
import type { Source } from '../../ports/index.ts';
import { findChecked, keepChecked } from '../measure/finished-matrices.ts';
import { openFetching, openSums, type Prepared } from '../measure/prepare-measure.ts';
import type { StreamJob } from '../stream/source-stream.ts';
import {
  type Known,
  listsOf,
  prepareScored,
  runScoring,
  type Scoring,
  scoringJob,
} from './pass.ts';

type Probed = Known & { readonly name: string; readonly source: Source };
/** The names of the tensors that each probe rounds. */
type Probes = readonly (readonly string[])[];

async function prepareProbes(source: Probed, probes: Probes, scoring: Scoring) {
  const { calibration, ports } = scoring;
  const chunks = probes.flatMap(() => calibration.chunks);
  const repeated = { ...scoring, calibration: { ...calibration, chunks } };
  const plain = await prepareScored(source, scoring, { kind: 'reference', precision: 'BF16' });
  const probed = await prepareScored(source, repeated, { kind: 'probe', probes });
  const id = runId(ports.sha256, ['probes', plain.id, probed.id]);
  return { plain, probed, repeated, id, found: await findChecked(id, ports) };
}

/** Both passes as jobs, after which `probeSource` needs no weights; none if it has its results already. */
export async function streamProbes(
  source: Probed,
  probes: Probes,
  scoring: Scoring,
): Promise<StreamJob[]> {
  const { plain, probed, repeated, found } = await prepareProbes(source, probes, scoring);
  if (found !== undefined) return [];
  const passOf = async (prepared: Prepared) => {
    const variants = [{ ...prepared, source: source.source }];
    return { ...prepared, variants, store: await openSums(prepared, scoring.ports) };
  };
  const [first, second] = [await passOf(plain), await passOf(probed)];
  const stateOf = listsOf(first);
  const reference = (chunk: number) => stateOf(chunk % GROUP_CHUNKS);
  return [
    await scoringJob([source.name], first, scoring),
    await scoringJob([source.name], { ...second, reference }, repeated),
  ];
}

/**
 * The KL divergence of each probe, which later runs find stored.
 * @param source with all its files on this machine, or after `streamProbes`
 * @param scoring with one group of chunks
 */
export async function probeSource(
  source: Probed,
  probes: Probes,
  scoring: Scoring,
): Promise<number[]> {
  const { calibration, ports, context, steps } = scoring;
  const { plain, probed, repeated, id, found } = await prepareProbes(source, probes, scoring);
  const run = async (prepared: Prepared, on: Scoring, reference?: ReturnType<typeof listsOf>) => {
    if (context.stream) return listsOf({ ...prepared, store: await openSums(prepared, ports) });
    const fetching = await openFetching({ ...source, keepSource: true }, prepared, ports, context);
    const variants = [{ ...prepared, source: source.source }];
    await runScoring([source.name], { ...prepared, ...fetching, variants, reference }, on);
    return listsOf({ store: fetching.store, model: prepared.model });
  };
  const divergences: number[] = found ? JSON.parse(new TextDecoder().decode(found.bytes)) : [];
  if (found === undefined) {
    steps.begin('score', (1 + probes.length) * GROUP_CHUNKS * plain.model.layers.length);
    const stateOf = await run(plain, scoring);
    const listOf = await run(probed, repeated, (chunk) => stateOf(chunk % GROUP_CHUNKS));
    for (const group of probes.keys()) {
      const compared = [];
      for (const chunk of calibration.chunks.keys()) {
        compared.push({ kind: '', numbers: await listOf(group * GROUP_CHUNKS + chunk) });
      }
      divergences.push(scoreOf(compared).all.kld.value);
    }
    await source.source.checkUnchanged();
    await keepChecked(id, new TextEncoder().encode(JSON.stringify(divergences)), ports);
  }
  for (const { files } of [plain, probed]) await files.drop();
  return divergences;
}
