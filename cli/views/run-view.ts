/**
 * A run's events as text.
 *
 *   RunEvent ──▶ renderPlan, renderProgress, renderOutputs ──▶ lines
 */

import { dirname } from 'node:path';
import { shellWord } from '../../proto/encoding/escape.ts';
import type { Contribution, EventOf } from '../../proto/events/events.ts';
import { layersText, stageLabels } from '../../proto/events/stage-labels.ts';
import { suggestName } from '../../proto/file-names.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countedText, countText, secondsText, tableText } from '../format.ts';
import { modelFiles, UNNAMED } from '../gguf-names.ts';
import { programName } from '../program-name.ts';
import { relative } from '../system/paths.ts';
import { renderReserves, splitText } from './gpu-view.ts';
import { renderAlternatives, renderExpectedFiles } from './preview-view.ts';

/** The commit of the repository that a run uses. */
export function renderRepository({ repository, commit }: EventOf<'repository'>): string {
  return `source   ${repository} at commit ${commit}`;
}

export function renderPlan(plan: EventOf<'plan'>): string[] {
  const rows = plan.outputs.map((output) => [
    `  ${output.file}`,
    bytesText(output.bytes),
    `${output.bitsPerWeight.toFixed(2)} bits per weight`,
    output.bytesDone > 0 ? `${bytesText(output.bytesDone)} already done` : '',
  ]);
  return [
    `model    ${plan.model}${fromText(plan)} · ${plan.architecture} · ${plan.tensors} tensors · ${countText(plan.elements)} weights`,
    `plan     ${bytesText(plan.sourceBytes)} to read · ${hereText(plan)}`,
    // A release lists its files when it has made them.
    ...(plan.isRelease && plan.preview === undefined ? [] : tableText(rows, [1, 2])),
    ...renderOffload(plan),
    ...renderLarger(plan),
    ...renderExpectedFiles(plan.preview),
    ...renderAlternatives(plan.preview),
  ];
}

function renderOffload({ outputs }: EventOf<'plan'>): string[] {
  const placed = outputs.flatMap(({ ftype, offload }) => (offload ? { ftype, offload } : []));
  if (placed[0] === undefined) return [];
  const hasSeveralCards = new Set(placed.map(({ offload }) => offload.vramBytes)).size > 1;
  // All parts of a split output have the same figures.
  const lines = new Set(
    placed.map(({ ftype, offload }) => {
      const card = hasSeveralCards ? ` on the card with ${bytesText(offload.vramBytes)}` : '';
      return `gpu      ${ftype}${card}: about ${splitText(offload)}`;
    }),
  );
  return [...lines, ...renderReserves(placed[0].offload)];
}

/** Why files are larger than their types suggest. */
export function renderLarger({ outputs, tensors }: EventOf<'plan'>): string[] {
  const larger = outputs.filter(({ fallbacks }) => fallbacks > 0);
  if (larger.length === 0) return [];
  const counts = [...new Set(larger.map(({ fallbacks }) => fallbacks))];
  const count = `${counts.length > 1 ? 'up to ' : ''}${Math.max(...counts)} of ${tensors}`;
  const types = [...new Set(larger.map(({ ftype }) => ftype))].join(', ');
  return [`note     ${count} tensors are too narrow for ${types}, and get a larger type`];
}

const places = {
  option: undefined,
  repository: 'named after its repository',
  card: 'named as in its model card',
  folder: 'named after its folder',
  config: 'named as in config.json',
} as const;

/** Where the model's name comes from, unless the user gave it. */
function fromText({ model, modelFrom: from }: EventOf<'plan'>): string {
  const place = from === undefined || model === UNNAMED ? undefined : places[from];
  return place === undefined ? '' : ` (${place})`;
}

/** The share of each machine. */
export function renderPlacement({ peers }: EventOf<'placement'>): string[] {
  const total = peers.reduce((sum, { sourceBytes }) => sum + sourceBytes, 0);
  const rows = peers.map(({ name, sourceBytes }) => [
    `  ${name}`,
    bytesText(sourceBytes),
    total > 0 ? `${((100 * sourceBytes) / total).toFixed(0)} %` : '',
  ]);
  return ['shares of the work', ...tableText(rows, [1, 2])];
}

/** The layers of each machine; machines with the same layers share a line. */
export function renderLayers({ stages }: EventOf<'layers'>): string[] {
  const rows = stages.map((stage) => [`  ${layersText(stage)}`, stage.names.join(', ')]);
  return ['layers that each machine runs', ...tableText(rows, [])];
}

/** A machine that has computed wrong blocks; the JSON of the run has the evidence. */
export function renderMismatch(event: EventOf<'mismatch'>): string[] {
  const { name, peer, tensor, digest, expected } = event;
  return [
    `warning  ${name} computed wrong blocks of ${tensor}: its memory may be faulty`,
    `         it signed SHA-256 ${digest} as ${peer};`,
    `         this machine computed ${expected}, twice`,
    '         It gets no more work in this run, and its results since this command started are recomputed.',
    '         Earlier outputs that it worked on may also be affected: rebuild them with --overwrite.',
  ];
}

/** The blocks of an earlier run that an output reuses, and the file that had them. */
export function renderTakenOver(taken: EventOf<'taken-over'>): string {
  const { file, from, bytes, isWhole } = taken;
  const what = isWhole ? 'all of its blocks' : `${bytesText(bytes)} of its blocks`;
  if (file === from) return `kept     ${file}: ${what}, under a new header`;
  return `kept     ${file}: ${what}, from ${from}`;
}

/** The machine that writes each output. */
export function renderAssembly({ outputs }: EventOf<'assembly'>): string[] {
  return [
    'machines that write the files',
    ...tableText(
      outputs.map(({ file, machine }) => [`  ${file}`, machine]),
      [],
    ),
  ];
}

/** What each machine has done, if there were several. */
export function renderWork({ peers }: EventOf<'done'>): string[] {
  if (peers.length < 2) return [];
  const rows = peers.map(({ name, sourceBytes, resultBytes }) => [
    name,
    bytesText(sourceBytes),
    bytesText(resultBytes),
  ]);
  return [...tableText([['machine', 'read', 'made'], ...rows], [1, 2]), ''];
}

/** What other machines and the graphics card have done. */
export function renderContribution(done: EventOf<'done'> | undefined): string[] {
  const card = done?.gpu ? [`gpu      computed on ${done.gpu.name}`] : [];
  return [...renderCluster(done?.contribution), ...card];
}

function renderCluster({ passes, quantizing }: Contribution = {}): string[] {
  const partText = (share: number | undefined, work: string): string[] =>
    share === undefined ? [] : [`${Math.round(100 * share)} % of the ${work}`];
  const parts = [...partText(passes, 'inference'), ...partText(quantizing, 'quantizing')];
  return parts.length > 0 ? [`cluster  other machines did ${parts.join(' and ')}`] : [];
}

function hereText({ threads, isa }: EventOf<'plan'>): string {
  if (threads === 0) return 'computed by other machines';
  return `${countedText(threads, 'thread')} · ${isa}`;
}

const BAR_WIDTH = 24;
// Of a SHA-256, in a terminal that is too narrow for all.
const DIGEST_DIGITS = 12;

export function renderProgress(progress: EventOf<'progress'>, width: number): string {
  const { stage, bytesDone, bytesTotal, bytesPerSecond } = progress;
  const share = bytesTotal > 0 ? Math.min(1, bytesDone / bytesTotal) : 1;
  if (stage === 'stopping') return `stopping at ${(share * 100).toFixed(0)} %`.slice(0, width);
  const parts = [
    stageLabels(stage).padEnd(19),
    barText(share),
    `${(share * 100).toFixed(0).padStart(3)} %`,
    ...(stage === 'search' || stage === 'tune'
      ? []
      : [
          stage === 'measure' || stage === 'score'
            ? stepsText(progress)
            : `${bytesText(bytesPerSecond)}/s`,
        ]),
    timeText(progress),
  ];
  const line = parts.join('  ').trimEnd();
  // In a narrow terminal the bar gives way to the time.
  return (line.length > width ? parts.toSpliced(1, 1).join('  ').trimEnd() : line).slice(0, width);
}

export function barText(share: number): string {
  const filled = Math.round(share * BAR_WIDTH);
  return `[${'#'.repeat(filled)}${'.'.repeat(BAR_WIDTH - filled)}]`;
}

function timeText({ secondsLeft, stageSecondsLeft }: EventOf<'progress'>): string {
  if (secondsLeft !== undefined) return `${secondsText(secondsLeft)} left`;
  return stageSecondsLeft === undefined ? '' : `${secondsText(stageSecondsLeft)} for this stage`;
}

/** Progress of a measurement, which counts chunks times layers. */
function stepsText({ bytesDone, bytesTotal, bytesPerSecond }: EventOf<'progress'>): string {
  return `${bytesDone} of ${bytesTotal} steps  ${bytesPerSecond}/s`;
}

export function renderOutputs(
  outputs: readonly EventOf<'output'>[],
  width = Number.POSITIVE_INFINITY,
): string[] {
  const table = (pathOf: (path: string) => string, digits?: number): string[] => {
    const rows = outputs.map((output) => [
      output.machine === undefined ? pathOf(output.path) : `${output.machine}: ${output.path}`,
      bytesText(output.bytes),
      output.bitsPerWeight.toFixed(2),
      digits === undefined ? output.sha256 : `${output.sha256.slice(0, digits)}…`,
    ]);
    return tableText([['file', 'size', 'bits per weight', 'SHA-256'], ...rows], [1, 2]);
  };
  const whole = table((path) => path);
  if (whole.every((line) => line.length <= width)) return whole;
  const folder = dirname(outputs.find(({ machine }) => machine === undefined)?.path ?? '');
  if (folder === '.') return table((path) => path, DIGEST_DIGITS);
  return [`in ${folder}:`, ...table((path) => relative(folder, path), DIGEST_DIGITS)];
}

/** For a run that wrote no quantized output. */
export function renderSeconds({ seconds }: EventOf<'done'>): string {
  return `done in ${secondsText(seconds)}`;
}

/**
 * One line: how long the run took, and how much of the source it read.
 * @param hasTakenOver whether it has rewritten a file from the blocks of an earlier one
 */
export function renderDone(done: EventOf<'done'>, hasTakenOver: boolean): string {
  if (done.sourceBytesRead === 0) {
    const isUnchanged = done.unitsMade === 0 && !hasTakenOver;
    return `${renderSeconds(done)}${isUnchanged ? ' · already up to date' : ''}`;
  }
  const rate = done.seconds > 0 ? done.sourceBytesRead / done.seconds : 0;
  return [
    `done in ${secondsText(done.seconds)}`,
    `${bytesText(done.sourceBytesRead)} read for quantizing (${bytesText(rate)}/s)`,
  ].join(' · ');
}

/** The command that imports the recommended output, or else Q4_K_M or the first; nothing if no model is on this machine. */
export function renderImportLine(
  outputs: readonly EventOf<'output'>[],
  recommended: EventOf<'recommendation'> | undefined,
): string[] {
  if (recommended?.isReranker) return [];
  const local = outputs.filter(({ machine }) => machine === undefined);
  const models = modelFiles(local.map(({ path }) => path));
  const usual = models.find((model) => /-Q4_K_M[.-][^/]*$/.test(model));
  const path = models.find((model) => model === recommended?.path) ?? usual ?? models[0];
  return path === undefined ? [] : [renderImport(path)];
}

export function renderImport(path: string): string {
  return `import   ${programName()} import ${shellWord(path)} --ollama ${suggestName(path)}`;
}

/** The folder of the release, and the command that checks it. */
export function renderRelease({ path, files, peer, repository }: EventOf<'release'>): string[] {
  return [
    '',
    `release  ${path} · ${files} files · signed by ${peer}`,
    `check    ${programName()} verify ${shellWord(path)}`,
    `publish  ${programName()} publish ${shellWord(path)}${repository ? '' : ' --repo ORG/NAME'}`,
  ];
}

// The events of splitting, merging and retouching as text.

/** The files that will be written, and the keys that change. */
export function renderCopy({ source, tensors, bytes, files, changes }: EventOf<'copy'>): string[] {
  const rows = files.map((file) => [
    `  ${file.file}`,
    bytesText(file.bytes),
    countedText(file.tensors, 'tensor'),
  ]);
  const keys = changes.map(({ key, from, to }) => [
    `  ${key}`,
    `${from ?? 'not there'} → ${to ?? 'removed'}`,
  ]);
  return [
    `source   ${source} · ${tensors} tensors · ${bytesText(bytes)}`,
    ...tableText(rows, [1, 2]),
    ...(keys.length === 0 ? [] : ['keys', ...tableText(keys, [])]),
  ];
}

/** The files that were written. */
export function renderCopied(files: readonly EventOf<'copied'>[]): string[] {
  const rows = files.map(({ path, bytes, sha256 }) => [path, bytesText(bytes), sha256]);
  return tableText([['file', 'size', 'SHA-256'], ...rows], [1]);
}

// What is uploaded to a hub, as text.

const states = { new: '', changed: 'replaces existing', same: 'already uploaded' } as const;

export function renderPublish(plan: EventOf<'publish'>): string[] {
  const rows = plan.files.map(({ file, bytes, isLarge, state, machine }) => [
    `  ${file}`,
    bytesText(bytes),
    isLarge ? 'LFS' : '',
    [states[state], machine === undefined ? '' : `on ${machine}`].filter(Boolean).join(', '),
  ]);
  const sent = plan.files.filter(({ state }) => state !== 'same');
  const bytes = sent.reduce((sum, file) => sum + file.bytes, 0);
  const place = `${plan.repository} on ${plan.hubUrl}${existenceText(plan)}`;
  return [
    `publish  ${place} · ${sent.length} of ${plan.files.length} files to send, ${bytesText(bytes)}`,
    ...tableText(rows, [1]),
    ...listLines(
      'left out',
      plan.leftOut,
      'outside the release; --add FILE uploads one',
      LISTED_FILES_MAX,
    ),
    ...staleLines(plan),
    ...listLines('keep', plan.foreign, 'that quantd did not upload', LISTED_FILES_MAX),
    ...plan.card.flatMap(({ severity, key, text, hint }) => [
      `card     ${severity}: ${key === undefined ? '' : `${key} `}${text}`,
      ...(hint === undefined ? [] : [`         ${hint}`]),
    ]),
  ];
}

function staleLines({ stale }: EventOf<'publish'>): string[] {
  const which = 'of earlier uploads that the release no longer has';
  return stale?.prune
    ? listLines('delete', stale.files, `${which}; the history keeps them`)
    : listLines('keep', stale?.files, `${which}; --prune deletes them`);
}

// A folder or repository may have thousands of other files; --json lists them all.
const LISTED_FILES_MAX = 20;

function listLines(
  label: string,
  files: readonly string[] = [],
  which: string,
  countMax = files.length,
): string[] {
  if (files.length === 0) return [];
  return [
    `${label.padEnd(8)} ${countedText(files.length, 'file')} ${which}`,
    ...files.slice(0, countMax).map((file) => `  ${file}`),
    ...(files.length > countMax ? [`  and ${files.length - countMax} more`] : []),
  ];
}

function existenceText({ exists, private: isPrivate }: EventOf<'publish'>): string {
  if (exists === undefined) return ' (not asked)';
  return ` (${exists ? '' : 'new, '}${isPrivate ? 'private' : 'public'})`;
}

export function renderPublished(event: EventOf<'published'>): string[] {
  const { repository, files, bytes, uploadedBytes, commit, url, deleted = 0 } = event;
  const visibility = `${repository} is ${event.private ? 'private' : 'public'}`;
  if (files + deleted === 0)
    return [`everything is already uploaded, at commit ${commit}`, visibility];
  const pruned = deleted === 0 ? '' : `, and deleted ${deleted}`;
  const size =
    uploadedBytes < bytes ? `${bytesText(uploadedBytes)} of ${bytesText(bytes)}` : bytesText(bytes);
  return [
    `sent     ${countedText(files, 'file')}, ${size}${pruned}, as commit ${commit}`,
    `${visibility}: ${url}`,
  ];
}
