/** Reads large files with a progress bar. */

import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import type { StageName } from '../../proto/events/events.ts';
import type { ImportContext } from './target.ts';

const CHUNK_BYTES = 4 * 1024 * 1024;
const PROGRESS_INTERVAL_MS = 250;

export async function* readChunks(
  path: string,
  stage: StageName,
  { view, signal }: ImportContext,
): AsyncGenerator<Buffer> {
  const bytesTotal = (await stat(path)).size;
  const startMs = performance.now();
  let shownMs = startMs;
  let bytesDone = 0;
  for await (const chunk of createReadStream(path, { highWaterMark: CHUNK_BYTES, signal })) {
    yield chunk;
    bytesDone += chunk.length;
    if (performance.now() - shownMs < PROGRESS_INTERVAL_MS) continue;
    shownMs = performance.now();
    const bytesPerSecond = Math.round((1000 * bytesDone) / (shownMs - startMs));
    const secondsLeft = (bytesTotal - bytesDone) / bytesPerSecond;
    view.progress({ type: 'progress', stage, bytesDone, bytesTotal, bytesPerSecond, secondsLeft });
  }
}

/** SHA-256, in hex. */
export async function hashFile(path: string, context: ImportContext): Promise<string> {
  const hash = createHash('sha256');
  for await (const chunk of readChunks(path, 'fingerprint', context)) hash.update(chunk);
  return hash.digest('hex');
}
