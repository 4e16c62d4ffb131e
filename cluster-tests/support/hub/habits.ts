/** The limits and lifetimes of the real hub and its storage, which a test may change. */

import type { ServerResponse } from 'node:http';
import { send } from './answers.ts';

export interface Habits {
  /** How long the addresses of a download, of a whole upload and of its parts last. */
  downloadSeconds: number;
  putSeconds: number;
  partSeconds: number;
  /** Larger files are uploaded in parts of this size. The real hub's are larger. */
  partBytes: number;
  /** The storage's limit for each connection, and its time to the first byte. */
  bytesPerSecond: number;
  latencyMs: number;
  /** Whether the storage answers every request with the whole file, as some mirrors do. */
  ignoresRanges: boolean;
  /** Whether uploaded files are in a Xet storage too (xet.ts). */
  offersXet: boolean;
  /** The hub's clock, by which addresses expire. */
  now: () => number;
}

export function usualHabits(): Habits {
  return {
    downloadSeconds: 3600,
    putSeconds: 900,
    partSeconds: 86_400,
    partBytes: 1 << 20,
    bytesPerSecond: Number.POSITIVE_INFINITY,
    latencyMs: 0,
    ignoresRanges: false,
    offersXet: false,
    now: Date.now,
  };
}

/** The query of an address that lasts this long. */
export function sign({ now }: Habits, seconds: number): URLSearchParams {
  return new URLSearchParams({ signature: 'secret', expires: String(now() + 1000 * seconds) });
}

/** Answers as S3 does if the address has expired. */
export function refuseExpired({ now }: Habits, url: URL, response: ServerResponse): boolean {
  if (now() <= Number(url.searchParams.get('expires') ?? Number.POSITIVE_INFINITY)) return false;
  const text = '<Error><Code>AccessDenied</Code><Message>Request has expired</Message></Error>';
  send(response, 403, text);
  return true;
}
