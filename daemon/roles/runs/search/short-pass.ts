/** Estimates the importance from excerpts of the calibration text, so that the search can come first. */

import { GROUP_CHUNKS } from '../../../core/calibration/chunks.ts';
import { runId } from '../../../core/ids/unit-id.ts';
import type { Importance, TensorImportance } from '../../../core/importance/importance.ts';
import { excerptOf, SHORT_PASS_TOKENS } from '../../../core/mix/probes.ts';
import { assert } from '../../../util/assert.ts';
import type { Measured } from '../../pass/measure.ts';
import type { Calibrator } from '../../windows/calibrator.ts';
import { singleWindow } from '../../windows/windows.ts';
import { openCalibrator } from '../calibrate.ts';
import { toImportance } from '../imatrix/run-imatrix.ts';
import type { PassInputs, Run } from '../open-run.ts';
import { beginPart } from './search-part.ts';

interface ShortPass {
  readonly calibrator: Calibrator;
  readonly estimateImportance: (result: Measured) => Promise<Importance>;
}

/** @param steps its share of the search's progress bar */
export async function beginShortPass(
  run: PassInputs & Pick<Run, 'text'>,
  steps: number,
): Promise<ShortPass> {
  const { spec, described, text, windows, homes, ports } = run;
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
  // The short pass alone would not be worth sending any weights.
  homes.settle('search', false);
  const { context, end } = beginPart(run, steps);
  // A pass without Gram matrices stores less in one window.
  const own = { ...run, ...context, windows: windows.sharesSweeps ? windows : singleWindow };
  const calibrator = await openCalibrator(own, {
    calibration,
    text: { ...text, calibration: excerpt, notices: [] },
    stage: 'search',
    isShort: true,
    resumes: false,
  });
  // A resumed run skips this pass, and must still find its homes' folder.
  homes.open(runId(ports.sha256, ['home', calibrator.id, ...homes.generation]));
  // Experts get their blocks from the whole text, in which they see more tokens.
  const { chunks, chunkTokens } = text.calibration;
  const times = (chunks.length * chunkTokens) / (GROUP_CHUNKS * excerpt.chunkTokens);
  const scale = (entry: TensorImportance): TensorImportance =>
    entry.tokensMin === undefined ? entry : { ...entry, tokensMin: entry.tokensMin * times };
  return {
    calibrator,
    estimateImportance: async (result) => {
      end();
      await result.forget();
      const importance = await toImportance(result.matrix, request, described, ports);
      const tensors = new Map([...importance.tensors].map(([name, entry]) => [name, scale(entry)]));
      return { ...importance, tensors };
    },
  };
}
