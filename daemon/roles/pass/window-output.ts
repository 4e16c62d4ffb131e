/** Copies the activations at the end of a window to the coordinator's disk. */

import type { PeerId, StageLease } from '../../../proto/peer/peer-messages.ts';
import { stateBytes } from '../../core/schedule/layer-costs.ts';
import { LOCAL_PEER } from '../shared/offers.ts';
import { retry } from '../shared/retry.ts';
import type { MeasurePorts, Measuring } from './prepare-measure.ts';

interface OutputParts extends Pick<MeasurePorts, 'network' | 'clock'> {
  readonly of: Pick<Measuring, 'model' | 'window'>;
}

// One chunk at a time would leave the link idle during each round trip and each sync.
const CHUNKS_AT_A_TIME = 4;

/**
 * @returns false if the machine that ran the lease cannot deliver them
 * @throws FaultError of this machine's disk
 */
export async function storeOutput(
  peer: PeerId,
  { run, to: boundary, chunks }: StageLease,
  { of: { model, window }, network, clock }: OutputParts,
  signal: AbortSignal,
): Promise<boolean> {
  // This machine's leases write them as they end.
  if (peer === LOCAL_PEER || network === undefined) return true;
  const bytes = stateBytes(model.boundaries[boundary] ?? [], model.positions);
  const read = async (chunk: number): Promise<Uint8Array | undefined> => {
    const blob = { kind: 'state', run, boundary, chunk, bytes } as const;
    const state = new Uint8Array(bytes);
    const pull = () => network.pull([peer], blob, state, { signal });
    return await retry(pull, clock, signal).then(
      () => state,
      () => undefined,
    );
  };
  const waiting = chunks.values();
  const lane = async (): Promise<boolean> => {
    for (const chunk of waiting) {
      const state = await read(chunk);
      if (state === undefined) return false;
      await window?.writeOutput(chunk, state);
    }
    return true;
  };
  return (await Promise.all(Array.from({ length: CHUNKS_AT_A_TIME }, lane))).every(Boolean);
}
