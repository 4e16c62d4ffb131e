/** Stores some values as a line of JSON, followed by arrays of binary32 numbers. */

import { joinBytes } from '../../../proto/encoding/bytes.ts';

export interface StoredState<Values> {
  readonly values: Values;
  readonly arrays: readonly Float32Array[];
}

const LINE_FEED = 10;

export function encodeState<Values>({ values, arrays }: StoredState<Values>): Uint8Array {
  const line = `${JSON.stringify({ values, lengths: arrays.map(({ length }) => length) })}\n`;
  const bytes = arrays.map((each) => new Uint8Array(each.buffer, each.byteOffset, each.byteLength));
  return joinBytes([new TextEncoder().encode(line), ...bytes]);
}

/** @param bytes that this method of tuning has encoded: their name and their checksum say so */
export function decodeState<Values>(bytes: Uint8Array): StoredState<Values> {
  let end = bytes.indexOf(LINE_FEED) + 1;
  const line = new TextDecoder().decode(bytes.subarray(0, end));
  const { values, lengths } = JSON.parse(line) as { values: Values; lengths: number[] };
  const arrays = lengths.map((length) => {
    const start = end;
    end += length * Float32Array.BYTES_PER_ELEMENT;
    // A copy, which is aligned.
    return new Float32Array(new Uint8Array(bytes.subarray(start, end)).buffer);
  });
  return { values, arrays };
}
