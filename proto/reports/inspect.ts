/**
 * The content of a GGUF or safetensors file, as plain JSON.
 *
 * Long values are shortened when they are read, so that any report fits a terminal and
 * a message of the local API. daemon/roles/inputs/inspect.ts makes it, cli/views/inspect-view.ts shows it.
 */

/** 64-bit integers, NaN and infinities are texts, since JSON has no such numbers. */
export type InspectScalar = string | number | boolean;

export type InspectValue =
  | {
      readonly type: string;
      readonly value: InspectScalar;
      /** The length of the whole text in UTF-16 units, if `value` is only its start. */
      readonly length?: number;
    }
  | {
      readonly type: 'array';
      /** The elements' type. */
      readonly of: string;
      readonly length: number;
      /** At most 8 of them. */
      readonly first: readonly InspectScalar[];
    };

export interface InspectEntry {
  readonly key: string;
  readonly value: InspectValue;
}

export interface InspectTensor {
  readonly name: string;
  /** A block type of GGUF or a dtype of safetensors. */
  readonly type: string;
  /** In the file's order: fastest dimension first in a GGUF, slowest first in safetensors. */
  readonly shape: readonly number[];
  /** From the start of the file. */
  readonly offset: number;
  readonly bytes: number;
}

export interface InspectTypeTotal {
  readonly type: string;
  readonly tensors: number;
  readonly elements: number;
  readonly bytes: number;
}

export interface InspectTotals {
  readonly elements: number;
  /** Bytes of the tensors, without header and padding. */
  readonly bytes: number;
  /** 0 if there are no elements. */
  readonly bitsPerWeight: number;
  /** The type with the most bytes first. */
  readonly types: readonly InspectTypeTotal[];
}

export interface InspectReport {
  readonly kind: 'gguf' | 'safetensors';
  readonly file: string;
  readonly bytes: number;
  /** Version of the GGUF format. */
  readonly version?: number;
  /** Set if the file is one of several parts; `part` counts from 0. */
  readonly split?: { readonly part: number; readonly parts: number; readonly tensors: number };
  readonly metadata: readonly InspectEntry[];
  readonly tensors: readonly InspectTensor[];
  readonly totals: InspectTotals;
  /** Notices for the user about the file. */
  readonly notices: readonly string[];
}
