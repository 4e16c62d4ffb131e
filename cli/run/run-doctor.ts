/**
 * Runs the checks of daemon/doctor/, all areas at once, and writes their findings as text.
 *
 *   areas ──▶ examine ──▶ findings ──▶ renderFindings
 *   the fault of a run ──▶ explainFault ──▶ problems of the areas that may have caused it
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { shellWord } from '../../proto/encoding/escape.ts';
import { type FaultMessage, reasonOf } from '../../proto/fault.ts';
import {
  type Area,
  type DoctorRequest,
  END_OF_FINDINGS,
  type Finding,
  found,
} from '../../proto/reports/doctor.ts';
import type { RunRequest } from '../../proto/requests/requests.ts';
import { bundledDaemon, cacheDirectory, isFound } from '../client/daemon.ts';
import { explainPrebuilt, kernelsPath, needsBuild } from '../client/kernels.ts';
import { readRuns } from '../client/run-files.ts';
import { writeWrapped } from '../format.ts';

// Keeps the whole command, including start-up, under ten seconds.
const SECONDS_MAX = 9;
// The first time, a card's driver compiles the kernels.
const GPU_SECONDS_MAX = 120;

export interface AreaFinding extends Finding {
  readonly area: Area | 'ollama';
}

export async function examine(
  areas: readonly Area[],
  places: Pick<DoctorRequest, 'dataDirectory' | 'out' | 'hub'>,
): Promise<AreaFinding[]> {
  const { dataDirectory } = places;
  const build = dirname(bundledDaemon());
  const addonPath = kernelsPath(build, cacheDirectory);
  const request: DoctorRequest = {
    ...places,
    dataOption: isFound(dataDirectory) ? '' : ` --data ${shellWord(dataDirectory)}`,
    addonPath,
    needsBuild: needsBuild(addonPath),
    prebuilt: needsBuild(addonPath) ? explainPrebuilt(build) : undefined,
    runs: readRuns(dataDirectory),
  };
  const all = areas.map(async (area) => {
    const findings = await check(`${build}/doctor.mjs`, area, request);
    return findings.map((finding) => ({ area, ...finding }));
  });
  return (await Promise.all(all)).flat();
}

async function check(script: string, area: Area, request: DoctorRequest): Promise<Finding[]> {
  const findings: Finding[] = [];
  let why = '';
  let hasFinished = false;
  const child = spawn(process.execPath, [script, area]);
  // Not as an argument, where other users could read the token.
  child.stdin.on('error', () => undefined).end(JSON.stringify(request));
  createInterface(child.stdout).on('line', (line) => {
    if (line === END_OF_FINDINGS) hasFinished = true;
    else findings.push(JSON.parse(line) as Finding);
  });
  createInterface(child.stderr).on('line', (line) => {
    why = line;
  });
  const seconds = area === 'gpu' ? GPU_SECONDS_MAX : SECONDS_MAX;
  const signal = AbortSignal.timeout(1000 * seconds);
  try {
    const [, killedBy] = await once(child, 'close', { signal });
    // On Windows, Node can crash while it exits.
    if (hasFinished) return findings;
    why = killedBy ?? why;
  } catch (error) {
    why = signal.aborted ? `no answer in ${seconds} s` : reasonOf(error);
    // A process that waits for a dead disk may not even die.
    child.kill('SIGKILL');
    for (const pipe of child.stdio) pipe?.destroy();
    child.unref();
  }
  const hint =
    'check whether the machine is overloaded or a disk is hanging (top, sudo dmesg); if not, report it: quantd bugreport';
  const problem = signal.aborted ? 'check-timeout' : 'check-failed';
  return [...findings, found(problem, `the checks did not finish: ${why}`, { hint })];
}

/** One line for an area without problems; else each problem with its remedy. */
export function renderFindings(findings: readonly AreaFinding[]): string[] {
  return [...new Set(findings.map(({ area }) => area))].flatMap((area) => {
    const line = (level: string, text: string): string =>
      `${level.padEnd(8)} ${area.padEnd(10)} ${text}`;
    const own = findings.filter((finding) => finding.area === area);
    const wrong = own.filter(({ level }) => level !== 'ok');
    if (wrong.length === 0) return line('ok', own.map(({ text }) => text).join(' · '));
    return wrong.flatMap(({ level, text, hint, command }) => [
      line(level, text),
      `  hint: ${hint}`,
      ...(command === undefined ? [] : [`  type: ${command}`]),
    ]);
  });
}

/** Prints what the checks know beyond the fault itself. */
export async function explainFault(
  { code, areas = [] }: FaultMessage,
  dataDirectory: string,
  request: RunRequest,
): Promise<void> {
  if (areas.length === 0) return;
  const named = 'out' in request ? request.out : undefined;
  const isFolder = request.kind === 'quantize' || request.kind === 'release';
  const out = named === undefined || isFolder ? named : dirname(named);
  const hub = ('hub' in request ? request.hub : undefined) ?? { offline: true };
  const news = (await examine(areas, { dataDirectory, out, hub })).filter(
    // No need to report that a failed run is unfinished.
    (finding) =>
      finding.problem && finding.problem !== 'unfinished-outputs' && finding.code !== code,
  );
  if (news.length > 0)
    writeWrapped(process.stderr, ['quantd doctor found:', ...renderFindings(news)]);
}
