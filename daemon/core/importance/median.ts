/** Finds a median without sorting: a model has one for every matrix of every expert. */

// Quickselect needs about a dozen rounds. Values that are arranged to defeat it are sorted instead.
const ROUNDS_MAX = 48;

/** The upper median of numbers that are not NaN; 0 if there are none. */
export function medianOf(numbers: Float32Array): number {
  const values = numbers.slice();
  const middle = values.length >> 1;
  let [low, high] = [0, values.length - 1];
  for (let round = 0; low < high; round++) {
    if (round === ROUNDS_MAX) return values.sort()[middle] ?? 0;
    const [down, up] = partition(values, low, high, values[middle] ?? 0);
    if (down < middle) low = up;
    if (up > middle) high = down;
  }
  return values[middle] ?? 0;
}

/** @returns the last index of the values up to the pivot, and the first of those from the pivot on */
function partition(
  values: Float32Array,
  low: number,
  high: number,
  pivot: number,
): [number, number] {
  let [up, down] = [low, high];
  while (up <= down) {
    while ((values[up] ?? 0) < pivot) up++;
    while ((values[down] ?? 0) > pivot) down--;
    if (up > down) break;
    const swapped = values[up] ?? 0;
    values[up++] = values[down] ?? 0;
    values[down--] = swapped;
  }
  return [down, up];
}
