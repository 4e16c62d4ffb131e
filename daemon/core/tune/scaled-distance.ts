/**
 * Measures how much two matrices differ, ignoring a scale factor for each row and column.
 *
 * Channel scaling (`--best`, AWQ) and tuning apply such factors without making it another model.
 */

type Rows = readonly Float32Array[];

const FIT_ROUNDS = 6;

/** The median relative error of a row: 0 if the matrices are equal, and almost 1 if they are unrelated. */
export function scaledDistance(target: Rows, original: Rows): number {
  // Alternating least squares.
  const targetColumns = transpose(target);
  let fitted = original;
  for (let round = 0; round < FIT_ROUNDS; round++) {
    fitted = fitRows(target, transpose(fitRows(targetColumns, transpose(fitted))));
  }
  const errors = target.flatMap((row, index) => {
    const residual = row.map((value, column) => value - (fitted[index]?.[column] ?? 0));
    const squares = dot(row, row);
    return squares === 0 ? [] : Math.sqrt(dot(residual, residual) / squares);
  });
  return median(errors);
}

/** Returns 0 for an empty list. */
export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;
}

/** Scales each row to be as close to its target as possible. */
function fitRows(target: Rows, rows: Rows): Rows {
  return rows.map((row, index) => {
    const squares = dot(row, row);
    const scale = squares === 0 ? 0 : dot(row, target[index] ?? row) / squares;
    return row.map((value) => scale * value);
  });
}

function transpose(rows: Rows): Rows {
  return Array.from(rows[0] ?? [], (_, column) =>
    new Float32Array(rows.length).map((_zero, row) => rows[row]?.[column] ?? 0),
  );
}

function dot(a: Float32Array, b: Float32Array): number {
  let sum = 0;
  for (let at = 0; at < a.length; at++) sum += (a[at] ?? 0) * (b[at] ?? 0);
  return sum;
}
