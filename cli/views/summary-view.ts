/** A quiet run as text: its line of progress, and the few lines that end it. */

import { shellWord } from '../../proto/encoding/escape.ts';
import type { EventOf, RunEvent } from '../../proto/events/events.ts';
import { stageLabels } from '../../proto/events/stage-labels.ts';
import { bytesText } from '../../proto/sizes.ts';
import { secondsText } from '../format.ts';
import { modelFiles } from '../gguf-names.ts';
import { pathText } from '../path-text.ts';
import { programName } from '../program-name.ts';
import { gainText, renderPlainCommand, renderTextOnly, renderTwins } from './choice-view.ts';
import { renderGpu, renderImportedSplit, totalMemory } from './gpu-view.ts';
import { barText, renderContribution, renderImportLine, renderLarger } from './run-view.ts';
import { figureText } from './score-view.ts';
import { renderTuneAdvice, renderTunedSummary } from './tune-view.ts';

/** @param share of the whole run, 0 to 1 */
export function renderRunProgress(
  { stage, secondsLeft, bytesDone, bytesTotal }: EventOf<'progress'>,
  share: number,
  width: number,
): string {
  const label = stageLabels(stage);
  if (stage === 'stopping') return label;
  const percentText = (part: number): string => `${Math.floor(100 * Math.min(1, part))} %`;
  // Until the run's time is known, only its stage can be measured.
  if (secondsLeft === undefined)
    return (bytesTotal > 0 ? `${label}: ${percentText(bytesDone / bytesTotal)}` : label).slice(
      0,
      width,
    );
  const text = `${percentText(share).padStart(5)} · ${secondsText(secondsLeft)} left · ${label}`;
  const line = `${barText(share)} ${text}`;
  return (line.length > width ? text : line).slice(0, width);
}

export function renderSummary(
  events: readonly RunEvent[],
  { hasNextCommand }: { readonly hasNextCommand: boolean },
): string[] {
  const findLast = <Type extends RunEvent['type']>(type: Type) =>
    events.findLast((event): event is EventOf<Type> => event.type === type);
  const tuned = findLast('tuned');
  if (tuned !== undefined) return renderTunedSummary(tuned, events);
  const plan = findLast('plan');
  const planned = plan?.outputs.map(({ file }) => file) ?? [];
  // A run that restarts reports a file again.
  const byPath = new Map(
    events.flatMap((event) => (event.type === 'output' ? [[event.path, event]] : [])),
  );
  const outputs = [...byPath.values()]
    .map((output) => (output.machine ? output : { ...output, path: pathText(output.path) }))
    .sort((a, b) => planned.indexOf(a.file) - planned.indexOf(b.file));
  const [matrix, release, best] = [
    findLast('imatrix'),
    findLast('release'),
    findLast('recommendation'),
  ];
  const files =
    outputs.length === 0 && matrix ? [{ ...matrix, path: pathText(matrix.path) }] : outputs;
  const models = modelFiles(outputs.map(({ path }) => path));
  return [
    ...renderRareExperts(findLast('coverage')),
    ...(plan ? renderLarger(plan) : []),
    ...files.map(renderFile),
    ...renderTextOnly(plan),
    ...(best ? renderQuality(best, models.length) : renderTwins(planned).slice(1)),
    ...(best ? [renderMemory(best)] : []),
    ...renderContribution(findLast('done')),
    ...renderMatrixAdvice(findLast('matrix-advice')),
    ...renderTuneAdvice(best?.tune),
    ...(hasNextCommand ? renderNextCommands(outputs, best, release) : renderImportedSplit(best)),
    ...renderPlainCommand(best),
    ...(matrix && outputs.length === 0
      ? [
          `use      ${programName()} quantize SOURCE --type Q4_K_M --imatrix ${shellWord(pathText(matrix.path))} --out DIR`,
        ]
      : []),
  ];
}

function renderFile(file: Pick<EventOf<'output'>, 'path' | 'bytes' | 'machine'>): string {
  const place = file.machine === undefined ? '' : `${file.machine}: `;
  return `file     ${place}${file.path} · ${bytesText(file.bytes)}`;
}

function renderQuality(best: EventOf<'recommendation'>, files: number): string[] {
  const { name, kld, verdict, plain } = best;
  const use = files > 1 ? [`use      ${name}`] : [];
  if (kld === undefined) return use;
  const gain = gainText(best);
  return gain === undefined
    ? [...use, `score    KL divergence ${figureText(kld)} · ${verdict}`]
    : [...use, `gain     ${gain} than plain ${plain?.name} · ${verdict}`];
}

function renderMemory(best: EventOf<'recommendation'>): string {
  return `memory   ${bytesText(totalMemory(best))} with a context of ${best.context} tokens`;
}

function renderRareExperts(coverage: EventOf<'coverage'> | undefined): string[] {
  const rare = coverage?.layers.reduce((sum, { belowFloor }) => sum + belowFloor, 0) ?? 0;
  if (rare === 0) return [];
  return [
    `warning  ${rare} of the experts saw fewer than ${coverage?.floor} tokens of calibration`,
  ];
}

function renderMatrixAdvice(advice: EventOf<'matrix-advice'> | undefined): string[] {
  if (advice === undefined) return [];
  const time = secondsText(advice.seconds);
  return [`better   --calibration default --overwrite can halve the error, in about ${time}`];
}

function renderNextCommands(
  outputs: readonly EventOf<'output'>[],
  best: EventOf<'recommendation'> | undefined,
  release: EventOf<'release'> | undefined,
): string[] {
  if (release !== undefined)
    return [
      `publish  ${programName()} publish ${shellWord(pathText(release.path))}${release.repository ? '' : ' --repo ORG/NAME'}`,
    ];
  if (best === undefined) return renderImportLine(outputs, undefined);
  const path = pathText(best.path);
  return [
    renderRunCommand(best),
    ...renderGpu(best),
    ...renderImportLine(outputs, { ...best, path }),
  ];
}

function renderRunCommand({ run, path }: Pick<EventOf<'ready'>, 'run' | 'path'>): string {
  return `run      ${run.replace(shellWord(path), () => shellWord(pathText(path)))}`;
}

export function renderReady(ready: EventOf<'ready'>): string[] {
  return [
    `ready    ${pathText(ready.path)} · ${bytesText(ready.bytes)}`,
    '         You can already try it in another terminal, while quantd scores it:',
    renderRunCommand(ready),
    '',
  ];
}
