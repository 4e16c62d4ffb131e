/** Shows what to expect of a run's files before it starts, and what else could be made. */

import type { PreviewedFile, RunPreview } from '../../proto/events/preview.ts';
import { commandText } from '../program-name.ts';

export function renderExpectedFiles(preview: RunPreview | undefined): string[] {
  return (preview?.files ?? []).map((file) => {
    const bits = `${file.bitsPerWeight.toFixed(1)} bits`;
    return `makes    ${[file.name, bits, file.verdict, ...describeSpeed(file)].join(' · ')}`;
  });
}

function describeSpeed({ name, relativeSpeed }: PreviewedFile): string[] {
  if (relativeSpeed === undefined) return [];
  return [
    name === 'Q4_K_M' ? 'the usual speed' : `${relativeSpeed.toFixed(1)}× the speed of Q4_K_M`,
  ];
}

export function renderAlternatives(preview: RunPreview | undefined): string[] {
  return (preview?.alternatives ?? []).flatMap(({ reason, args }) => [
    `instead  ${reason}`,
    `make     ${commandText(args)}`,
  ]);
}
