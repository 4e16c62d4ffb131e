/** The limits and the pause of a machine, as text. */

import { shellWord } from '../../proto/encoding/escape.ts';
import { isOffAfterMismatch, type LimitsView, type PauseView } from '../../proto/reports/upkeep.ts';
import { flagOf, LIMIT_NAMES, type LimitOptions } from '../../proto/requests/limit-options.ts';

/** `--threads 4 --hours 22-7`; empty without limits. */
export function limitsText(limits: LimitOptions): string {
  return LIMIT_NAMES.flatMap((name) =>
    [limits[name] ?? []].flat().map((value) => `${flagOf(name)} ${shellWord(value)}`),
  ).join(' ');
}

export function renderLimits(view: LimitsView): string[] {
  const { machine, limits, cluster, gpu, pause, restarts, isRemote } = view;
  const restarted = isRemote
    ? `${machine} restarts with them, and joins the runs again`
    : 'the daemon has restarted with them, and its runs continue';
  return [
    `limits   ${limitsText(limits) || 'none'}${isRemote ? ` (set by the owner of ${machine})` : ''}`,
    ...(cluster ? [`cluster  ${limitsText(cluster.options)} (added by ${cluster.by})`] : []),
    ...(isOffAfterMismatch(gpu) ? [`gpu      off: ${gpu.why}`, `  hint: ${gpu.hint}`] : []),
    ...(pause === undefined ? renderOvertime(view) : [`${machine} is paused ${pause}`]),
    ...(restarts ? [restarted] : []),
  ];
}

function renderOvertime({ machine, overtimeEnd }: PauseView): string[] {
  return overtimeEnd === undefined ? [] : [`${machine} ignores its hours until ${overtimeEnd}`];
}

/** @param named the machine as the command names it */
export function renderPaused({ machine, pause }: PauseView, named: string | undefined): string[] {
  const resume = named === undefined ? 'quantd resume' : `quantd resume ${shellWord(named)}`;
  return [`${machine} is paused ${pause}`, `To end the pause: ${resume}`];
}

export function renderResumed(view: PauseView): string[] {
  const { machine, pause } = view;
  if (pause === undefined) return [`${machine} works again`, ...renderOvertime(view)];
  return [`${machine} is still paused ${pause}`, wayOutText(view)];
}

function wayOutText({ machine, isRemote, mayWorkOvertime }: PauseView): string {
  if (mayWorkOvertime)
    return `To work now anyway: quantd resume ${isRemote ? `${shellWord(machine)} ` : ''}--for 3h`;
  if (!isRemote) return 'quantd limits shows its limits, and changes them.';
  return `Only its owner can end a pause or loosen a limit that they have set, on ${machine}: quantd resume --for 3h. To see its limits: quantd limits ${shellWord(machine)}`;
}
