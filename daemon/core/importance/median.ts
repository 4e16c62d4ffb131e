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
    const pivot = values[middle] ?? 0;
    let up = low;
    let down = high;
    while (up <= down) {
      while ((values[up] ?? 0) < pivot) up++;
      while ((values[down] ?? 0) > pivot) down--;
      if (up > down) break;
      const swapped = values[up] ?? 0;
      values[up++] = values[down] ?? 0;
      values[down--] = swapped;
    }
    if (down < middle) low = up;
    if (up > middle) high = down;
  }
  return values[middle] ?? 0;
}
