/**
 * A fault is a problem that the outside world causes, as data that crosses the local API.
 *
 *   where it is found ──▶ new FaultError(kind, detail) ──▶ FaultMessage (JSON) ──▶ the terminal
 *
 * A bug is not a fault: it is a failed `assert` (assert.ts) and ends the process.
 * Each area has its kinds in a `faults.ts` beside the code that finds them; the codes are
 * numbered by area: 1 usage and environment, 2 checkpoint and model, 3 GGUF, 4 recipe,
 * 5 numbers in tensors, 6 disk and outputs, 7 daemon and local API, 8 network.
 */

import { type Remedy, toHint } from './remedy.ts';

/** Exit codes of the program. 0 is success, 130 an interrupted run that can continue. */
export const exitCodes = {
  failed: 1,
  usage: 2,
  environment: 3,
  input: 4,
  network: 5,
  mismatch: 6,
  interrupted: 130,
} as const;
type ExitCode = (typeof exitCodes)[keyof typeof exitCodes];

/** Where `quantd doctor` may find the cause of a fault. */
export type FaultArea = 'machine' | 'disk' | 'cluster' | 'hub';

/** One kind of fault: its public code, what happened, and what to do about it. */
export interface FaultKind {
  readonly code: `QD-${number}`;
  readonly exit: ExitCode;
  readonly what: string;
  /** The terminal's hint and the page's buttons are both made from them. */
  readonly remedies: readonly Remedy[];
  /** Set if `what` names options, which mean nothing on the page. */
  readonly isAboutOptions?: true;
  readonly areas?: readonly FaultArea[];
}

/** A table of faults that all belong to one area. */
export function inArea<const Kinds extends Record<string, FaultKind>>(
  area: FaultArea,
  kinds: Kinds,
): Kinds {
  // A kind from another table keeps its identity, which handlers compare.
  const entries = Object.entries(kinds).map(([name, kind]) => [
    name,
    kind.areas ? kind : { ...kind, areas: [area] },
  ]);
  return Object.fromEntries(entries);
}

/** Whether a fault, raised here or reported by another process, is one of these kinds. */
export function isOneOf({ code }: { readonly code: string }, kinds: readonly FaultKind[]): boolean {
  return kinds.some((kind) => kind.code === code);
}

/** Where it happened and why. `file` is as the user named it or relative to SOURCE. */
export interface FaultDetail {
  readonly file?: string;
  readonly tensor?: string;
  readonly row?: number;
  /** Byte position inside `file`; a string where it exceeds 2^53. */
  readonly byte?: number | string;
  readonly key?: string;
  /** The line in a text file, from 1. */
  readonly line?: number;
  readonly why?: string;
  /** Better advice for a terminal. The page keeps the remedies. */
  readonly hint?: string;
  /** Replace the kind's remedies, and its hint unless the caller gives one. */
  readonly remedies?: readonly Remedy[];
}

export interface FaultMessage extends FaultDetail {
  readonly code: string;
  readonly exit: ExitCode;
  readonly what: string;
  readonly hint: string;
  readonly isAboutOptions?: true;
  readonly areas?: readonly FaultArea[];
}

export class FaultError extends Error {
  override readonly name = 'FaultError';
  readonly kind: FaultKind;
  readonly detail: FaultDetail;

  constructor(kind: FaultKind, detail: FaultDetail = {}, options?: ErrorOptions) {
    super(sentence(kind, detail), options);
    this.kind = kind;
    this.detail = detail;
  }

  toMessage(): FaultMessage {
    const { code, exit, what, isAboutOptions, areas } = this.kind;
    const { remedies: all = this.kind.remedies, hint = toHint(all), ...place } = this.detail;
    const remedies = all.filter(({ kind }) => kind !== 'terminal');
    return {
      ...place,
      code,
      exit,
      what,
      hint,
      ...(remedies.length > 0 && { remedies }),
      ...(isAboutOptions && { isAboutOptions }),
      ...(areas && { areas }),
    };
  }
}

function sentence(kind: FaultKind, detail: FaultDetail): string {
  const where = placesIn(detail);
  const place = where.length > 0 ? ` (${where.join(', ')})` : '';
  return `${kind.code} ${kind.what}${place}${detail.why === undefined ? '' : `: ${detail.why}`}`;
}

/** The location of a fault, from the file to the byte. */
export function placesIn({ file, tensor, row, byte, key, line }: FaultDetail): string[] {
  return [
    file,
    line !== undefined && `line ${line}`,
    tensor !== undefined && `tensor ${tensor}`,
    key !== undefined && `key ${key}`,
    row !== undefined && `row ${row}`,
    byte !== undefined && `byte ${byte}`,
  ].filter((part) => typeof part === 'string');
}

/** The message of an error, whatever was thrown. */
export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
