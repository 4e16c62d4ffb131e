/**
 * Decides on which machine's disk each output is written.
 *
 *   sizes of the outputs + free space of each machine ──▶ placeOutputs ──▶ the machine of each output
 *
 * Pure. An output is never divided between machines. Read next: roles/outputs/open-assemblers.ts, which asks
 * the machines and goes to the next where one refuses.
 */

interface FreeSpace {
  readonly peer: string;
  /** Bytes for outputs on this machine. */
  readonly bytes: number;
}

interface Space {
  readonly peer: string;
  left: number;
  taken: number;
}

/**
 * The machine of each output, by index; undefined if none has space. Largest first, each goes to the machine
 * with the least to write so far, so that disks work in parallel; if they do not all fit that way, best fit is
 * used.
 */
export function placeOutputs(
  outputs: readonly { readonly bytes: number }[],
  spaces: readonly FreeSpace[],
): (string | undefined)[] {
  const even = placeBy(outputs, spaces, (a, b) => a.taken - b.taken || b.left - a.left);
  if (!even.includes(undefined)) return even;
  return placeBy(outputs, spaces, (a, b) => a.left - b.left);
}

/** @param compare orders the machines that have space for an output, the best first */
function placeBy(
  outputs: readonly { readonly bytes: number }[],
  spaces: readonly FreeSpace[],
  compare: (a: Space, b: Space) => number,
): (string | undefined)[] {
  const machines = spaces.map(({ peer, bytes }): Space => ({ peer, left: bytes, taken: 0 }));
  const placed: (string | undefined)[] = outputs.map(() => undefined);
  const largestFirst = outputs
    .map(({ bytes }, output) => ({ bytes, output }))
    .sort((a, b) => b.bytes - a.bytes || a.output - b.output);
  for (const { bytes, output } of largestFirst) {
    const [best] = machines.filter(({ left }) => left >= bytes).sort(compare);
    if (best === undefined) continue;
    best.left -= bytes;
    best.taken += bytes;
    placed[output] = best.peer;
  }
  return placed;
}
