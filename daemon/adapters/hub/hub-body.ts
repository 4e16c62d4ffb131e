/**
 * Reads or discards a response body.
 *
 *   Response ──▶ partsOf ──▶ parts   (read next: hub-repository.ts)
 */

// Up to this many unneeded bytes are read, so that the connection can be used again.
const UNWANTED_BYTES_MAX = 65_536;

/**
 * The result of the work, or the reason of an abort, whichever comes first. Node's `fetch` knows the signal
 * too, but after an abort at the very end of a body its reader waits forever.
 */
export async function orAborted<Result>(
  work: Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  if (signal === undefined) return work;
  let onAbort = (): void => undefined;
  const aborted = new Promise<never>((_, reject) => {
    onAbort = () => reject(signal.reason);
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort);
  });
  try {
    return await Promise.race([work, aborted]);
  } finally {
    signal.removeEventListener('abort', onAbort);
  }
}

/** The parts of the body. If the caller stops early, the body is cancelled, and nobody waits for that. */
export async function* partsOf(
  { body }: Response,
  signal: AbortSignal | undefined,
): AsyncGenerator<Uint8Array> {
  if (body === null) return;
  const reader = body.getReader();
  try {
    for (;;) {
      const { done, value } = await orAborted(reader.read(), signal);
      if (done) return;
      yield value;
    }
  } finally {
    // Settles late, or with the error that has just been thrown.
    void reader.cancel().catch(() => undefined);
  }
}

/** Drains the body if little is left; otherwise closes the connection. */
export async function letGo(response: Response, signal: AbortSignal | undefined): Promise<void> {
  await readShort(response, signal);
}

/** The start of a body that is meant for people. */
export async function readShortText(
  response: Response,
  signal: AbortSignal | undefined,
): Promise<string> {
  return (await readShort(response, signal)).toString().trim();
}

/** The plain-text reason in an error response, such as a proxy's, or the message in S3's XML. HTML is ignored. */
export function sentenceIn(text: string): string {
  if (!/^[<{[]/.test(text)) return text;
  return /(?:<Message>|"(?:message|error)": ?")([^<"]{1,300})/.exec(text)?.[1] ?? '';
}

async function readShort(response: Response, signal: AbortSignal | undefined): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  let bytes = 0;
  try {
    for await (const part of partsOf(response, signal)) {
      parts.push(part);
      bytes += part.length;
      if (bytes > UNWANTED_BYTES_MAX) break;
    }
  } catch {
    // Nobody needed the rest.
  }
  return Buffer.concat(parts);
}
