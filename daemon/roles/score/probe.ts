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
import { openFetching, type Prepared } from '../measure/prepare-measure.ts';
import { type Known, listsOf, prepareScored, runScoring, type Scoring } from './pass.ts';

/**
 * The KL divergence of each probe, which later runs find stored.
 * @param source with all its files on this machine
 * @param probes the names of the tensors that each rounds
 * @param scoring with one group of chunks
 */
export async function probeSource(
  source: Known & { readonly name: string; readonly source: Source },
  probes: readonly (readonly string[])[],
  scoring: Scoring,
): Promise<number[]> {
  const { calibration, ports, context, steps } = scoring;
  const chunks = probes.flatMap(() => calibration.chunks);
  const repeated = { ...scoring, calibration: { ...calibration, chunks } };
  const plain = await prepareScored(source, scoring, { kind: 'reference', precision: 'BF16' });
  const probed = await prepareScored(source, repeated, { kind: 'probe', probes });
  const id = runId(ports.sha256, ['probes', plain.id, probed.id]);
  const run = async (prepared: Prepared, on: Scoring, reference?: ReturnType<typeof listsOf>) => {
    const fetching = await openFetching({ ...source, keepSource: true }, prepared, ports, context);
    const variants = [{ ...prepared, source: source.source }];
    await runScoring([source.name], { ...prepared, ...fetching, variants, reference }, on);
    return listsOf({ store: fetching.store, model: prepared.model });
  };
  const found = await findChecked(id, ports);
  const divergences: number[] = found ? JSON.parse(new TextDecoder().decode(found.bytes)) : [];
  if (found === undefined) {
    steps.begin('score', (GROUP_CHUNKS + chunks.length) * plain.model.layers.length);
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
