/**
 * A GGUF metadata array whose elements are decoded lazily from the bytes of the file.
 *
 * A list of small numbers or short texts takes up to ten times as many bytes in memory, and most
 * arrays are only copied. `[...elements]` makes a list where one is needed.
 */

import type { Elements } from './metadata.ts';

export class StoredElements<Element> implements Elements<Element> {
  readonly length: number;
  readonly #read: (index: number) => Element;

  /** @param read gets integers from 0 to below `length` */
  constructor(length: number, read: (index: number) => Element) {
    this.length = length;
    this.#read = read;
  }

  at(index: number): Element | undefined {
    const place = index < 0 ? this.length + index : index;
    return place >= 0 && place < this.length ? this.#read(place) : undefined;
  }

  *[Symbol.iterator](): Iterator<Element> {
    for (let index = 0; index < this.length; index++) yield this.#read(index);
  }
}

/** The first elements as a list. */
export function firstOf<Element>(elements: Elements<Element>, most: number): Element[] {
  const first: Element[] = [];
  for (const element of elements) {
    if (first.length >= most) break;
    first.push(element);
  }
  return first;
}
