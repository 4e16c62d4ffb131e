/** Keeps track of the outputs whose tensors another version of quantd has made, and has signed in its own lockfile. */

import type {
  CardMeasurements,
  LockedOutput,
  PureLock,
} from '../../../../proto/formats/lockfile.ts';

/** The outputs that keep their tensors, by the version that has made them, if that is not `version`. */
export function listEarlier(
  lock: PureLock,
  kept: readonly LockedOutput[],
  version: string,
): PureLock['earlier'] {
  const makerOf = (file: string): string =>
    lock.earlier?.find(({ outputs }) => outputs.includes(file))?.quantd ?? lock.quantd;
  const files = kept.map(({ file }) => file);
  const makers = [...new Set(files.map(makerOf))].filter((maker) => maker !== version);
  if (makers.length === 0) return undefined;
  return makers.map((quantd) => ({
    quantd,
    outputs: files.filter((file) => makerOf(file) === quantd),
  }));
}

/** Before format 9, only the signed section of the card had these figures. */
export function readCardMeasurements(section: string): CardMeasurements | undefined {
  const [, floor, table = ''] =
    /^\| layer \| experts \| least \| median \| below (\d+) \|\n.*\n((?:\|.*\n?)+)/m.exec(
      section,
    ) ?? [];
  const layers = table
    .trim()
    .split('\n')
    .map((line) => {
      const [layer = 0, experts = 0, least = 0, median = 0, belowFloor = 0] = line
        .split('|')
        .slice(1)
        .map(Number);
      return { layer, experts, least, median, belowFloor };
    });
  const [, value, error] = /on the calibration: ([\d.]+) ± (\d+\.\d+)/.exec(section) ?? [];
  if (floor === undefined && value === undefined) return undefined;
  return {
    coverage: floor === undefined ? undefined : { floor: Number(floor), layers },
    perplexity: value === undefined ? undefined : { value: Number(value), error: Number(error) },
  };
}
