/** Searches before the calibration, with an importance that a short pass estimates from excerpts of its text. */

import { GROUP_CHUNKS } from '../../../core/calibration/chunks.ts';
import type { Importance, TensorImportance } from '../../../core/importance/importance.ts';
import { excerptOf, SHORT_PASS_TOKENS } from '../../../core/mix/probes.ts';
import type { Outputs } from '../../../core/run/outputs.ts';
import { assert } from '../../../util/assert.ts';
import { measureRequestOf } from '../../measure/measure-source.ts';
import type { Scoring } from '../../score/pass.ts';
import { toImportance } from '../imatrix/run-imatrix.ts';
import type { Run } from '../open-run.ts';
import { beginSearch, downloadForSearch, findMixes, searchTasks } from './search-mixes.ts';
import { inSearch } from './search-part.ts';

/**
 * The run's outputs; with their mixes if its method searches before it calibrates.
 * @throws FaultError if the search cannot end
 */
export async function chooseTypesFirst(run: Run): Promise<Outputs> {
  const { searchesFirst, expected, outputs } = run.spec;
  if (!searchesFirst || expected.search === undefined) return outputs;
  await downloadForSearch(run);
  const { shortPass } = await beginSearch(run, expected.search.targets);
  // The short pass alone would not be worth sending any weights.
  run.homes.settle('search', false);
  const importance = await inSearch(run, shortPass, (context) => estimateImportance(run, context));
  return await findMixes(run, importance);
}

async function estimateImportance(run: Run, context: Scoring['context']): Promise<Importance> {
  const { spec, source, described, text, windows, ports } = run;
  const { request } = spec;
  assert(
    request.kind === 'quantize' && spec.calibration !== undefined && text !== undefined,
    'the run calibrates',
  );
  const wanted = { chunks: GROUP_CHUNKS, tokens: SHORT_PASS_TOKENS };
  const excerpt = excerptOf(text.calibration, wanted, ports.sha256);
  const calibration = {
    ...spec.calibration,
    ppl: false,
    moments: undefined,
    minExpertTokens: undefined,
  };
  const result = await windows.measure(
    measureRequestOf(
      { ...request, calibration },
      { ...text, calibration: excerpt, notices: [] },
      described,
      await run.digests(),
      source,
    ),
    // Guests could only delay so short a pass.
    { ...ports, network: ports.network(), offloading: undefined },
    { ...context, resumes: false },
    (_, sweep) => sweep([], () => searchTasks(run)),
  );
  if (result.measuredAt === undefined) await result.forget();
  const importance = await toImportance(result.matrix, request, described, ports);
  // Experts get their blocks from the whole text, in which they see more tokens.
  const { chunks, chunkTokens } = text.calibration;
  const times = (chunks.length * chunkTokens) / (GROUP_CHUNKS * excerpt.chunkTokens);
  const scale = (entry: TensorImportance): TensorImportance =>
    entry.tokensMin === undefined ? entry : { ...entry, tokensMin: entry.tokensMin * times };
  const tensors = new Map([...importance.tensors].map(([name, entry]) => [name, scale(entry)]));
  return { ...importance, tensors };
}
