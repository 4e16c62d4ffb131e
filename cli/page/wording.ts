/** Words the command line's answers for a page, which has fields and buttons in place of options. */

import type { Remedy, RunEstimate } from '../../proto/events/estimate.ts';
import type { FaultDetail } from '../../proto/fault.ts';
import type { ChoiceReport, TypeChoice } from '../../proto/reports/choice.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countText, durationText } from '../format.ts';
import { remedyText } from '../views/estimate-view.ts';

export interface Failure extends FaultDetail {
  readonly code?: string;
  readonly what: string;
  readonly hint: string;
}

export function capitalize(text: string): string {
  // Names of programs and files keep their spelling.
  return /^(quantd|llama|\S*[./_]\S)/.test(text)
    ? text
    : text.replace(/^./, (c) => c.toUpperCase());
}

export function toSentence(text: string): string {
  return `${capitalize(text)}${/[.?!]$/.test(text) ? '' : '.'}`;
}

const REWORDINGS: readonly (readonly [RegExp, string])[] = [
  [/: (unset HF_TOKEN|HF_TOKEN=\S+)/, ''],
  [/set HF_TOKEN(, or use --hub-token-file FILE)?/, 'enter an access token'],
  [/; a stored login is sent only.*/, ''],
  [/run the same command again/, 'try again'],
  [/the same command continues.*/, 'finished work is kept'],
  [/, or choose (a mirror|another) with --hub-url/, ''],
  [
    /add --overwrite to replace it, or choose another name/,
    'choose another name, or remove that one',
  ],
  [
    /.*--overwrite to replace the file.*/,
    'move that file, or choose another folder: this page never replaces one',
  ],
  [
    /^quantize and release work from its GGUF.*? do not\./,
    'a quick file can still be made from its BF16 or F16 GGUF: paste the address of one.',
  ],
  [/another --out\b/, 'another folder'],
  [/: --base ORG\/NAME, or --base DIR/, ''],
];

export function rewordHint(hint: string): string {
  return REWORDINGS.reduce((text, [pattern, words]) => text.replace(pattern, words), hint);
}

/** The page offers a field for the option that a hint names. */
export const needsToken = ({ hint }: Failure): boolean => hint.includes('HF_TOKEN');
export const needsBase = ({ hint }: Failure): boolean => /(?<!leave out )--base\b/.test(hint);
export const needsName = ({ hint }: Failure): boolean => hint.includes('another name');

export const GIB: number = 1024 ** 3;

/** Memory as shops and the page's fields give it: `12` for 12 GiB. */
export function gigabytes(bytes: number): number {
  return Number((bytes / GIB).toPrecision(3));
}

const USES = {
  chat: 'chat model',
  completion: 'text completion model',
  embedding: 'embedding model',
  reranker: 'reranker',
} as const;

export function listModelFacts({ use, elements, architecture, types }: ChoiceReport): string[] {
  const hasExperts = types.some(({ expertsOnCpu }) => expertsOnCpu !== undefined);
  return [
    USES[use],
    `${countText(elements)} weights`,
    ...(hasExperts ? ['mixture of experts'] : []),
    `${architecture} architecture`,
  ];
}

/** Undefined for a type that has not been measured. */
export function findTypicalError({ typical }: ChoiceReport, type: TypeChoice): number | undefined {
  return typical[0]?.divergences[type.ftype];
}

export function qualityText(report: ChoiceReport, type: TypeChoice): string {
  const error = findTypicalError(report, type) ?? Number.NaN;
  return capitalize(report.verdicts.find(({ below }) => error < below)?.text ?? type.verdict);
}

/** A line does not break between the number and its unit. */
const sizeText = (bytes: number): string => bytesText(bytes).replace(' ', '\u00a0');

export function placementText({ fitsBytes }: ChoiceReport, type: TypeChoice): string {
  const { offload, memoryBytes, fits } = type;
  if (offload === undefined) {
    const [needed, usable] = [sizeText(memoryBytes), sizeText(fitsBytes)];
    return fits
      ? `It takes ${needed} of the ${usable} of RAM that a model can use.`
      : `It needs ${needed} of RAM, and a model can use only ${usable}.`;
  }
  const ram = sizeText(offload.cpuBytes + offload.hostBytes);
  if (!fits) return `It needs ${ram} of free RAM beside the card, which is more than there is.`;
  return offload.isSplit
    ? `It fills the graphics card, and takes ${ram} of RAM beside it.`
    : 'It runs entirely on the graphics card.';
}

// All machines share these stages; downloading and hashing do not get faster.
const SHARED_STAGES: readonly string[] = ['measure', 'search', 'quantize', 'score'];
// Less is not worth setting up a machine for.
const SAVED_SECONDS_MIN = 120;

/** What the connected machines save, or else the most that one more could. */
export function savingText({ seconds, aloneSeconds, stages }: RunEstimate): string {
  if (aloneSeconds === null) return 'make this run possible';
  if (seconds === null) return 'not known';
  if (aloneSeconds !== undefined) {
    const saved = aloneSeconds - seconds;
    return saved < SAVED_SECONDS_MIN ? 'save little time' : `save about ${durationText(saved)}`;
  }
  const shared = stages.filter(({ stage }) => SHARED_STAGES.includes(stage));
  const most = shared.reduce((sum, stage) => sum + (stage.seconds ?? 0), 0) / 2;
  // Sending the weights takes as long as quantizing them without a calibration.
  const isCalibrated = shared.some(({ stage }) => stage === 'measure');
  if (!isCalibrated || most < SAVED_SECONDS_MIN) return 'would save little time';
  return `a second one saves up to ${durationText(most)}`;
}

export function remedySentence(remedy: Remedy): string {
  if (remedy.kind === 'room')
    return `Free ${bytesText(remedy.bytes)} on the folder's drive, or choose a folder on another drive.`;
  if (remedy.kind === 'machine')
    return `Add a machine with ${bytesText(remedy.diskBytes)} of free disk space and ${bytesText(remedy.ramBytes)} of RAM.`;
  return `It fits with ${remedyText(remedy)}.`;
}
