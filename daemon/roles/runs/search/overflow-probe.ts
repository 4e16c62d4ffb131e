/**
 * Runs the probe of core/run/overflow-probe.ts. It takes the place of a calibration, and so shares its sweep with the blocks.
 *
 *   one short chunk ──▶ a matrix that is never written ──▶ its peaks ──▶ core/recipe/safe-types.ts
 */

import type { Report } from '../../../../proto/events/events.ts';
import { exitCodes, FaultError } from '../../../../proto/fault.ts';
import { F16_MAX } from '../../../core/importance/overflow.ts';
import { PROBE } from '../../../core/run/overflow-probe.ts';
import { openCalibration } from '../../inputs/open-calibration.ts';
import { useMatrix } from '../../inputs/open-imatrix.ts';
import type { Measured } from '../../pass/measure.ts';
import { measureFaults } from '../../pass/measure-faults.ts';
import type { Calibrator } from '../../windows/calibrator.ts';
import { openCalibrator } from '../calibrate.ts';
import type { Imatrix } from '../imatrix/run-imatrix.ts';
import type { PassInputs } from '../open-run.ts';

/** Undefined if quantd cannot tokenize for this model, which is no reason to refuse a plain type. */
export async function beginProbe(run: PassInputs): Promise<Calibrator | undefined> {
  const { described, ports, drain } = run;
  // The tables and notices of a calibration would say nothing about a few tokens.
  const report: Report = (event) => {
    if (event.type === 'progress') run.report(event);
  };
  const text = await openCalibration(PROBE, described.whole, ports, drain).catch(
    (error: unknown) => {
      if (!(error instanceof FaultError) || error.kind.exit !== exitCodes.input) throw error;
      noteUnprobed(run, error);
    },
  );
  if (text === undefined) return undefined;
  const pass = { calibration: PROBE, text, isShort: true, resumes: true } as const;
  return await openCalibrator({ ...run, report }, pass);
}

/** @param pass its result is undefined if the model itself computes NaN, which no type can change */
export async function finishProbe(run: PassInputs, pass: Promise<Measured>): Promise<Imatrix> {
  const { described, homes, ports } = run;
  const measured = await pass.catch((error: unknown) => {
    if (!(error instanceof FaultError) || error.kind !== measureFaults.nothingLeft) throw error;
    noteUnprobed(run, error);
  });
  if (measured === undefined) return { importance: undefined, events: [] };
  homes.endLater(measured.chains);
  const unnamed = { file: '', given: '', filters: { include: [], exclude: [] } };
  const { tensors } = await useMatrix(measured.matrix, unnamed, described.model.tensors, ports);
  const large = [...tensors].flatMap(([name, { peak = 0 }]): [string, number][] =>
    peak > F16_MAX ? [[name, Math.ceil(peak)]] : [],
  );
  const probed = large.length === 0 ? undefined : Object.fromEntries(large);
  return { importance: undefined, probed, measured, events: [] };
}

function noteUnprobed({ report }: PassInputs, { message }: FaultError): void {
  const text = `the activations could not be checked for overflow, so the types are llama-quantize's: ${message}`;
  report({ type: 'notice', text });
}
