/** Repeats a pull that may fail because of a broken connection or a busy machine. */

import { type BlobName, FRAGMENT_BYTES, type PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Clock, Kernels, Network } from '../../ports/index.ts';
import { allocateUncleared } from '../../util/allocate.ts';

const PATIENCE = { attempts: 5, pauseMs: 1000 };

/** @throws the error of the last attempt, or of the first after the signal */
export async function retry(
  work: () => Promise<void>,
  clock: Pick<Clock, 'after'>,
  signal: AbortSignal,
  { attempts, pauseMs } = PATIENCE,
): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await work();
      return;
    } catch (error) {
      if (signal.aborted || attempt === attempts) throw error;
      await new Promise<void>((resolve) => clock.after(pauseMs, resolve));
    }
  }
}

interface CheckPorts {
  readonly network: Pick<Network, 'pull'>;
  readonly clock: Pick<Clock, 'after'>;
  readonly kernels: Pick<Kernels, 'sha256'>;
}

/** Pulls a blob whose SHA-256 is known. */
export async function pullChecked(
  { network, clock, kernels }: CheckPorts,
  sources: readonly PeerId[],
  blob: BlobName,
  digest: Uint8Array,
  signal: AbortSignal,
  patience = PATIENCE,
): Promise<Uint8Array> {
  const into = allocateUncleared(blob.bytes);
  const pull = async (): Promise<void> => {
    // The digest of a single block saves both machines its checksum.
    if (blob.bytes > 0 && blob.bytes <= FRAGMENT_BYTES)
      return await network.pull(sources, blob, into, { signal, digests: [digest] });
    await network.pull(sources, blob, into, { signal });
    if ((await kernels.sha256(into)).toHex() === digest.toHex()) return;
    throw new Error(`the ${blob.kind} does not match its digest`);
  };
  await retry(pull, clock, signal, patience);
  return into;
}
