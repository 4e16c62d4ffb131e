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

export function renderLimits({ machine, limits, gpu, pause, restarts }: LimitsView): string[] {
  return [
    `limits   ${limitsText(limits) || 'none'}`,
    ...(isOffAfterMismatch(gpu) ? [`gpu      off: ${gpu.why}`, `  hint: ${gpu.hint}`] : []),
    ...(pause === undefined ? [] : [`${machine} is paused ${pause}`]),
    ...(restarts ? ['the daemon has restarted with them, and its runs continue'] : []),
  ];
}

/** @param named the machine as the command names it */
export function renderPaused({ machine, pause }: PauseView, named: string | undefined): string[] {
  const resume = named === undefined ? 'quantd resume' : `quantd resume ${shellWord(named)}`;
  return [`${machine} is paused ${pause}`, `To end the pause: ${resume}`];
}

export function renderResumed({ machine, pause }: PauseView): string[] {
  if (pause === undefined) return [`${machine} works again`];
  return [
    `${machine} is still paused ${pause}`,
    `Only its owner can change that, on ${machine}: quantd resume ends a pause, and quantd limits changes a limit.`,
  ];
}
