/** The state of a daemon as text. */

import { buildText } from '../../proto/build.ts';
import { stageLabels } from '../../proto/events/stage-labels.ts';
import { DRY_RUNS_FROM } from '../../proto/formats/run-record.ts';
import type { CleanReport } from '../../proto/reports/held-data.ts';
import type { HelpView, Status } from '../../proto/reports/status.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText, secondsText } from '../format.ts';
import { renderDisk } from './disk-usage-view.ts';
import { limitsText } from './limits-view.ts';
import { machinesText, stateLabel } from './overview-view.ts';

/** `working for nas: 480 calibration steps, 1.20 GiB of quantization` */
export function workingText(help: HelpView): string {
  return `working for ${help.machine}: ${workText(help) || 'preparing'}`;
}

/** `finished 480 calibration steps for nas` */
export function finishedText(help: HelpView): string {
  return `finished ${workText(help) || 'working'} for ${help.machine}`;
}

function workText({ steps, sourceBytes, outputs, repository, tunedLayers }: HelpView): string {
  return [
    ...(repository === undefined ? [] : [`the release of ${repository}`]),
    ...(tunedLayers === undefined ? [] : [`tuning ${countedText(tunedLayers, 'layer')}`]),
    ...(steps > 0 ? [countedText(steps, 'calibration step')] : []),
    ...(sourceBytes > 0 ? [`${bytesText(sourceBytes)} of quantization`] : []),
    ...(outputs > 0 ? [`${countedText(outputs, 'output')} on this disk`] : []),
  ].join(', ');
}

/** @param held the content of its data directory, if the daemon reports it */
export function renderStatus(
  status: Status | undefined,
  directory: string,
  held?: CleanReport,
): string[] {
  if (status === undefined) {
    return [`no daemon is running in ${directory}`, '  hint: quantd up'];
  }
  const runs = status.runs.map((run) => {
    // Steps that were repeated after a machine was lost count twice.
    const share = run.bytesTotal > 0 ? 100 * Math.min(1, run.bytesDone / run.bytesTotal) : 0;
    const stage = run.stage === 'plan' ? 'planning' : stateLabel(stageLabels(run.stage));
    const name = run.run > DRY_RUNS_FROM ? 'dry run' : `run ${run.run}`;
    return `  ${name}  ${run.kind} ${run.source}${machinesText(run.machines)}  ${stage} ${share.toFixed(0)} %`;
  });
  return [
    `quantd ${buildText(status)} · ${status.name} · pid ${status.pid} · up ${secondsText(status.uptimeSeconds)}`,
    `data     ${status.dataDirectory}`,
    `threads  ${status.threads} · ${status.isa}`,
    `memory   ${bytesText(status.residentBytes)} in use · up to ${bytesText(status.ramBytesMax ?? status.ramBytes)} for runs`,
    ...(limitsText(status.limits ?? {}) ? [`limits   ${limitsText(status.limits ?? {})}`] : []),
    ...(status.pause === undefined ? [] : [`paused   ${status.pause}`]),
    ...(held === undefined ? [] : renderDisk(held)),
    // A daemon that was started before an upgrade does not report it.
    ...(status.helps ?? []).map(workingText),
    ...(runs.length > 0 ? ['runs', ...runs] : ['runs     none']),
  ];
}
