/** Lets `toEqual` compare typed arrays natively. Element by element, it takes seconds for a megabyte. */

import { isTypedArray } from 'node:util/types';
import { expect } from 'vitest';

const viewBytes = ({ buffer, byteOffset, byteLength }: ArrayBufferView): Buffer =>
  Buffer.from(buffer, byteOffset, byteLength);

/** Returns undefined for anything but identical arrays, which leaves the decision to vitest. */
function haveEqualBytes(a: unknown, b: unknown): true | undefined {
  if (!isTypedArray(a) || !isTypedArray(b) || a.constructor !== b.constructor) return undefined;
  return viewBytes(a).equals(viewBytes(b)) || undefined;
}

expect.addEqualityTesters([haveEqualBytes]);
