/** The state of a daemon as text. */

import { buildText } from '../../proto/build.ts';
import type { HelpView, Status } from '../../proto/events/events.ts';
import { DRY_RUNS_FROM } from '../../proto/formats/run-record.ts';
import type { CleanReport } from '../../proto/reports/held-data.ts';
import { bytesText, countedText, secondsText } from '../format.ts';
import { renderDisk } from './disk-usage-view.ts';

/** `nas: 480 steps measured, 1.20 GiB quantized` */
export function helpText({ machine, steps, sourceBytes, outputs }: HelpView): string {
  const done = [
    ...(steps > 0 ? [`${countedText(steps, 'step')} measured`] : []),
    ...(sourceBytes > 0 ? [`${bytesText(sourceBytes)} quantized`] : []),
    ...(outputs > 0 ? [`${countedText(outputs, 'output')} on this disk`] : []),
  ];
  return `${machine}: ${done.length > 0 ? done.join(', ') : 'preparing'}`;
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
    const share = run.bytesTotal > 0 ? (100 * run.bytesDone) / run.bytesTotal : 0;
    const name = run.run > DRY_RUNS_FROM ? 'dry run' : `run ${run.run}`;
    return `  ${name}  ${run.kind} ${run.source}  ${run.stage} ${share.toFixed(0)} %`;
  });
  return [
    `quantd ${buildText(status)} · ${status.name} · pid ${status.pid} · up ${secondsText(status.uptimeSeconds)}`,
    `data     ${status.dataDirectory}`,
    `threads  ${status.threads} · ${status.isa}`,
    `memory   ${bytesText(status.residentBytes)} in use · up to ${bytesText(status.ramBytes)} for runs`,
    ...(held === undefined ? [] : renderDisk(held)),
    // A daemon that was started before an upgrade does not report it.
    ...(status.helps ?? []).map((help) => `works for ${helpText(help)}`),
    ...(runs.length > 0 ? ['runs', ...runs] : ['runs     none']),
  ];
}
