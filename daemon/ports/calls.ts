/** The port for calls (RPC): how a coordinator asks another machine for work, and how that machine answers. */

import type { PeerId, Request, RequestOf, ResultOf } from '../../proto/peer/peer-messages.ts';

export interface CallOptions<Asked extends Request> {
  /** Releases the call at once. */
  readonly signal?: AbortSignal;
  /** How long to wait for a machine that is offline; when it is back, it is called again. */
  readonly timeoutMs?: number;
  readonly onPart?: (part: ResultOf<Asked>) => void;
  /** Gets the answer as it arrives. The machine keeps its results until this has ended. */
  readonly use?: (answer: ResultOf<Asked>) => void | Promise<void>;
}

export interface Calling {
  /** @throws OfflineError, RefusedError, the reason of the signal, or what `use` throws */
  call<Asked extends Request>(
    to: PeerId,
    request: Asked,
    options?: CallOptions<Asked>,
  ): Promise<ResultOf<Asked>>;
  /** Replaces the request of the work with the same name, if there is one. */
  amend(to: PeerId, request: Request): void;
}

/** A call, as seen by the machine that does the work. */
export interface Work<Asked extends Request> {
  readonly caller: PeerId;
  /** The latest one. */
  readonly request: Asked;
  /** Aborted when nobody needs the work any more. */
  readonly signal: AbortSignal;
  /** Called when another call has joined the work, or amended it. */
  onCall?: () => void;
  part(part: ResultOf<Asked>): void;
  /** Resolves when the call is released. */
  answer(answer: ResultOf<Asked>): Promise<void>;
}

export interface Method<Asked extends Request> {
  /** How many may run at a time, for all callers. */
  readonly most: number;
  /** Identifies the result. Work without a name cannot be joined, and ends with its link. */
  name?(request: Asked): string;
  /** An error becomes the refusal of the call. */
  run(work: Work<Asked>): Promise<void>;
}

export type Methods = { readonly [Kind in Request['kind']]?: Method<RequestOf<Kind>> };
