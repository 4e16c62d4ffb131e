/**
 * Estimates what a cluster saves in a run of several windows.
 *
 *   the first window, alone and on the cluster ──▶ a ratio for each stage ──▶ the times of all windows
 *
 * Windows are about equally long, and placing the tasks of each would take longer than the rest of a plan.
 */

import { placeWork } from './place-work.ts';
import type { EstimateRequest, MeasuringWork, WindowedWork } from './request.ts';
import { type StageTimes, stageTimes, sum } from './times.ts';

/** @param alone the times of the whole run on the coordinator */
export function sharedWindowTimes(request: EstimateRequest, alone: StageTimes): StageTimes {
  const { windowed } = request;
  if (windowed === undefined || windowed.peers.length < 2) return alone;
  const window = firstWindow(request, windowed);
  const timesOn = (peers: EstimateRequest['peers']) => {
    const own = { ...window, peers };
    return new Map(stageTimes(own, placeWork(own)).map(({ stage, seconds }) => [stage, seconds]));
  };
  const [one, all] = [timesOn(request.peers), timesOn(windowed.peers)];
  const sweeps = windowed.transfers * (request.plan.sourceBytes / window.plan.sourceBytes);
  const waiting = sweeps * (all.get('fetch') ?? 0);
  const shared = alone.flatMap(({ stage, seconds }): StageTimes => {
    const [before, after] = [one.get(stage), all.get(stage)];
    const own = {
      stage,
      seconds: seconds && before && after ? (seconds * after) / before : seconds,
    };
    return stage === 'fingerprint' && waiting > 0
      ? [own, { stage: 'fetch', seconds: waiting }]
      : [own];
  });
  // Layers stay on the coordinator where sending them would not pay.
  const total = (times: StageTimes): number => sum(times.map(({ seconds }) => seconds ?? 0));
  return total(shared) < total(alone) ? shared : alone;
}

function firstWindow(request: EstimateRequest, { first }: WindowedWork): EstimateRequest {
  const { plan, measuring, scoring, searching } = request;
  const names = new Set(first.tensors.map(({ name }) => name));
  const tasks = plan.tasks.filter(({ tensor }) => names.has(tensor.name));
  const sourceBytes = Math.max(1, sum(tasks.map(({ group }) => group.sourceBytes)));
  const share = sourceBytes / plan.sourceBytes;
  const cut = (pass: MeasuringWork): MeasuringWork => ({
    ...pass,
    layers: pass.layers.slice(0, first.to),
    gramBytes: share * (pass.gramBytes ?? 0),
  });
  return {
    ...request,
    plan: { ...plan, tasks, sourceBytes },
    measuring: measuring && cut(measuring),
    scoring: scoring && request.isRelease ? cut(scoring) : undefined,
    searching: searching && { ...searching, pass: cut(searching.pass) },
  };
}
