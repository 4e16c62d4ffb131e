/** Words the figures of `choose` and of a dry run for the form. */

import type { EstimateFault, Headroom, RunEstimate } from '../../proto/events/estimate.ts';
import { type Remedy, remedies, step } from '../../proto/remedy.ts';
import {
  type ChoiceReport,
  type CompleteChoice,
  isUsable,
  type TypeChoice,
} from '../../proto/reports/choice.ts';
import { usableRamBytes } from '../../proto/reports/computer.ts';
import { bytesText } from '../../proto/sizes.ts';
import { countText, durationText } from '../format.ts';
import { capitalize, type Failure } from './shared/sentences.ts';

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

export function listModelFacts({
  use,
  elements,
  architecture,
  types,
  encoders,
}: CompleteChoice): string[] {
  const hasExperts = types.some(({ expertsOnCpu }) => expertsOnCpu !== undefined);
  return [
    USES[use],
    `${countText(elements)} weights`,
    ...(encoders === 'kept' ? ['reads images'] : []),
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

/** The RAM of a computer that can give a model this much, as shops name it. */
export function enoughRamText(bytes: number): string {
  const needed = bytes / usableRamBytes(GIB);
  return `${needed < 1 ? needed.toPrecision(2) : Math.ceil(needed)}\u00a0GB of RAM would be enough`;
}

export function placementText(
  { fitsBytes, gpu }: ChoiceReport,
  type: TypeChoice,
  subject = 'It',
): string {
  const { offload, memoryBytes, fits } = type;
  // More RAM for a file that is not worth having would be bad advice.
  const remedy = (bytes: number): string => (isUsable(type) ? ` ${enoughRamText(bytes)}.` : '');
  if (offload === undefined) {
    const [needed, usable] = [sizeText(memoryBytes), sizeText(fitsBytes)];
    return fits
      ? `${subject} takes ${needed} of the ${usable} of RAM that a model can use.`
      : `${subject} needs ${needed} of RAM, and a model can use only ${usable} of this computer's.${remedy(memoryBytes)}`;
  }
  const ramBytes = offload.cpuBytes + offload.hostBytes;
  const ram = sizeText(ramBytes);
  if (!fits) {
    const usable = sizeText(gpu?.ramBytes ?? 0);
    return `${subject} needs ${ram} of RAM beside the card, and a model can use only ${usable} of this computer's.${remedy(ramBytes)}`;
  }
  return offload.isSplit
    ? `${subject} fills the graphics card, and takes ${ram} of RAM beside it.`
    : `${subject} runs entirely on the graphics card.`;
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

/** A shortage that a dry run has found, with its amounts as remedies. */
export function toFailure({ remedies: amounts, ...fault }: EstimateFault): Failure {
  return { ...fault, remedies: amounts.flatMap(toRemedies) };
}

function toRemedies(remedy: Headroom): Remedy[] {
  switch (remedy.kind) {
    case 'room': {
      const drive = remedy.drive ? `the drive ${remedy.drive}` : "the folder's drive";
      const other = remedy.isForData ? remedies.clean : remedies.folder;
      return [step(`free ${bytesText(remedy.bytes)} on ${drive}`), other];
    }
    case 'machine':
      return [
        step(
          `another machine with ${bytesText(remedy.diskBytes)} of free disk space and ${bytesText(remedy.ramBytes)} of RAM would be enough`,
        ),
      ];
    case 'ram':
      return [step(`it fits if ${remedy.name} gives quantd ${bytesText(remedy.bytes)} of RAM`)];
    case 'disk':
      return [
        step(`it fits if ${remedy.name} gives quantd ${bytesText(remedy.bytes)} more disk space`),
      ];
    case 'compute-here':
      return [
        {
          kind: 'command',
          purpose: 'to let this machine compute too',
          line: 'quantd limits --threads default',
        },
      ];
    case 'fewer-types':
      // The form asks for one type.
      return [];
  }
}
