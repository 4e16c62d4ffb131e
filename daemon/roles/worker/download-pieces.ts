/**
 * Downloads pieces of a streamed source that this machine keeps for a coordinator.
 *
 * Nothing verifies them here. The coordinator has them hashed, and every use compares them with the digests that it has
 * recorded. Read next: windows/pooled-segments.ts, the other end.
 */

import type { Download } from '../../../proto/peer/peer-messages.ts';
import type { Work } from '../../ports/index.ts';
import type { OriginPieces } from '../proof/origin-pieces.ts';
import type { Home } from './home.ts';
import { PieceQueue, type PullPorts, pullPiece } from './source-pieces.ts';

export async function downloadPieces(
  work: Work<Download>,
  home: Home,
  ports: PullPorts & { readonly origins: OriginPieces },
): Promise<void> {
  const { run, origin, file, fileDigest } = work.request;
  const pieces = work.request.pieces.map((range) => ({
    ...range,
    file,
    fileDigest,
    fragments: [],
  }));
  let detour: string | undefined;
  await new PieceQueue().provideAll(pieces, async (piece, into) => {
    work.signal.throwIfAborted();
    const relay = (signal: AbortSignal) =>
      pullPiece(ports, { run, sources: [work.caller] }, piece, into, signal);
    const key = ports.origins.key(piece);
    const found = await home.pulls.take(key, () => {
      home.checked.delete(key);
      return ports.origins.provide(run, origin, piece, into, relay, work.signal);
    });
    if (found.unkept !== undefined) throw found.unkept;
    detour ??= found.detour;
  });
  await work.answer({ kind: 'download', detour });
}
