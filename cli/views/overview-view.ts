/**
 * Renders an overview as text; the dashboard and `quantd status` share these sentences.
 *
 *   Overview ──▶ sentences ──▶ renderOverview, or page/
 */

import { countsSteps, stageLabels } from '../../proto/events/stage-labels.ts';
import type { GraphicsCard } from '../../proto/peer/peer-messages.ts';
import type { MachineLine, OutputLine, Overview, RunView } from '../../proto/reports/overview.ts';
import type { RunLine } from '../../proto/reports/run-lines.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText, secondsText, tableText } from '../format.ts';

const standings = {
  waits: 'queued',
  paused: 'paused',
  stopped: 'cancelled',
  failed: 'failed',
  'cut off': 'cut off',
} as const;

const stateLabels: ReadonlyMap<string, string> = new Map([
  ['runs', 'running'],
  ['waits', 'waiting'],
  ['works', 'working'],
  ['asks', 'asking'],
]);

/** The state of a run or a machine as text; JSON has the state itself. */
export function stateLabel(state: string): string {
  return stateLabels.get(state) ?? state;
}

/** As `stateLabel`, in the words of a headline. */
export function standingText(state: RunView['state']): string {
  return state === 'runs' || state === 'done' ? stateLabel(state) : standings[state];
}

/** `, on nas and tower`; empty unless machines have a spread run. */
export function machinesText(machines: readonly string[] = []): string {
  return machines.length === 0 ? '' : `, on ${machines.join(' and ')}`;
}

// If there are more, only their number is shown: the files' names have the types.
const TYPES_SHOWN = 3;

/** ` as Q4_K_M --best`; empty if the command names no output. */
export function outputsText({ types, best }: Pick<RunLine, 'types' | 'best'>): string {
  const named = types.length > TYPES_SHOWN ? `${types.length} types` : types.join(',');
  return `${named === '' ? '' : ` as ${named}`}${best ? ' --best' : ''}`;
}

/** A short summary of a run's state. */
export function headline({ state, stage, seconds, secondsLeft, limit }: RunView): string {
  if (state === 'done') return `done in ${secondsText(seconds)}`;
  if (limit?.kind === 'pause') return 'waiting for a paused machine';
  if (state !== 'runs') return standings[state];
  if (limit?.kind === 'stuck') return 'waiting for a worker';
  if (limit?.kind === 'hub') return 'waiting for the hub';
  return secondsLeft === null ? stageLabels(stage) : `${secondsText(secondsLeft)} left`;
}

/** `quantizing: 1.20 GiB of 3.00 GiB left`; undefined if no stage has started, or all have ended. */
export function leftText({ stage, left, total }: RunView): string | undefined {
  if (stage === null || total === 0) return undefined;
  // Its progress counts layers, which would be mistaken for `--steps`.
  if (stage === 'tune') return `${stageLabels(stage)}: ${Math.ceil((100 * left) / total)} % left`;
  const amount = countsSteps(stage)
    ? `${left} of ${countedText(total, 'step')}`
    : `${bytesText(left)} of ${bytesText(total)}`;
  return `${stageLabels(stage)}: ${amount} left`;
}

export function limitText({ limit, why }: RunView): string | undefined {
  if (limit?.kind === 'stuck') return `${limit.why}: quantd invite adds one`;
  if (limit?.kind === 'hub' || limit?.kind === 'pause') return limit.why;
  return limit ? `limited by ${limit.why}` : (why ?? undefined);
}

export function whyText({ why, isLeaving }: MachineLine): string {
  return isLeaving ? `${why}; leaves after its tasks` : why;
}

/** `NVIDIA GeForce RTX 3060 (12.0 GiB) is running layers` */
export function cardText(card: GraphicsCard): string {
  const { name, memoryBytes, runsLayers, refines, isOff, why } = card;
  const works = [runsLayers && 'running layers', refines && 'refining'].filter(Boolean);
  const unused = `${isOff ? 'off' : 'not used'}: ${why}`;
  const state = why === undefined ? works.join(' and ') || 'idle' : unused;
  return `${name} (${bytesText(memoryBytes)}) is ${state}`;
}

/** `1.00 GiB offered, 120 MiB used, at least 80.0 MiB needed`, as far as that is known. */
function spaceText(space: MachineLine['memory']): string {
  return (['offered', 'used', 'needed'] as const)
    .flatMap((key) => {
      const bound = key === 'needed' ? 'at least ' : '';
      return space[key] === undefined ? [] : `${bound}${bytesText(space[key])} ${key}`;
    })
    .join(', ');
}

/** In local time; with the date if it is not today. */
export function sinceText(iso: string): string {
  // Swedish dates have the form of ISO 8601.
  const [day, time = ''] = new Date(iso).toLocaleString('sv-SE').split(' ');
  return day === new Date().toLocaleDateString('sv-SE') ? time : `${day} ${time.slice(0, 5)}`;
}

export function outputText({ state, bytes, bytesDone, machine }: OutputLine): string {
  const stored = `${bytesText(bytesDone)} of ${bytesText(bytes)}`;
  const text = {
    grows: `${stored} written`,
    unfinished: `${bytesText(bytes)}, unfinished`,
    verifying: `${bytesText(bytes)}, being verified`,
    sealed: `${bytesText(bytes)}, finished`,
    given: bytesText(bytes),
  }[state];
  return machine === undefined ? text : `${text}, on ${machine}`;
}

export function fitsText({ fitsGb }: OutputLine): string {
  return fitsGb === undefined ? '' : `fits ${fitsGb} GB`;
}

export function scoreText({ score }: Pick<OutputLine, 'score'>): string {
  if (score === undefined) return '';
  return `KL divergence ${score.kld.toPrecision(3)}, same top token ${(100 * score.sameTop).toFixed(1)} %`;
}

export function coverageText({ coverage }: RunView): string | undefined {
  if (coverage === undefined) return undefined;
  const { experts, below, floor, least } = coverage;
  return below === 0
    ? `each of ${experts} experts has seen at least ${least} tokens`
    : `${below} of ${experts} experts have seen fewer than ${floor} tokens`;
}

export function faultText({ code, what, why }: NonNullable<RunView['fault']>): string {
  return `${code} ${what}${why === undefined ? '' : `: ${why}`}`;
}

export function renderOverview({ machines, run, from, isOwnRun }: Overview): string[] {
  const rows = machines.map((one) => [
    `  ${one.name}`,
    stateLabel(one.state),
    `since ${sinceText(one.since)}`,
  ]);
  const lines = tableText(rows, []).flatMap((line, at) => machineLines(line, machines[at]));
  return [
    ...(run === undefined ? [] : ['', ...runLines(run, isOwnRun ? undefined : from)]),
    '',
    from === undefined ? 'machines' : `machines, as ${from} sees them`,
    ...lines,
  ];
}

function machineLines(head: string, machine: MachineLine | undefined): string[] {
  if (machine === undefined) return [];
  const usage = (['memory', 'disk'] as const).flatMap((key) => {
    return spaceText(machine[key]) === '' ? [] : `${key} ${spaceText(machine[key])}`;
  });
  const cards = (machine.cards ?? []).map((card) => `gpu ${card.index}: ${cardText(card)}`);
  const approval = machine.mayApprove ? `: quantd approve ${machine.fingerprint}` : '';
  return [
    `${head}  ${whyText(machine)}${approval}`,
    ...[...usage, ...cards].map((line) => `      ${line}`),
  ];
}

function runLines(run: RunView, from: string | undefined): string[] {
  const { fault } = run;
  const facts = [leftText(run), limitText(run), coverageText(run)];
  const faults = fault === undefined ? [] : [faultText(fault), `hint: ${fault.hint}`];
  const outputs = run.outputs.map((output) => [
    `  ${output.file}`,
    ...[outputText(output), fitsText(output), scoreText(output)],
  ]);
  return [
    `run ${run.run}${from === undefined ? '' : ` of ${from}`} · ${run.kind} ${run.model} · ${headline(run)}`,
    ...[...facts, ...faults].flatMap((text) => (text === undefined ? [] : `  ${text}`)),
    ...tableText(outputs, []),
  ];
}
