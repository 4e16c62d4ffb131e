/**
 * Measure blobs: serves what only the coordinator of a measurement has.
 *
 *   pulls ◀── the description, digests and bytes of the source, embeddings, inputs of layers, states
 */

import type { BlobName, PeerId, StateBlob } from '../../../proto/peer-messages.ts';
import type { BlobProvider, Network } from '../../ports.ts';
import { partOf } from '../shared/machines.ts';
import { LayerLeaves } from './layer-leaves.ts';
import type { OwnStage } from './own-stage.ts';
import type { Measuring } from './prepare-measure.ts';
import { gather, stateBytes } from './stage-io.ts';
import { StateRelay } from './state-relay.ts';

interface MeasureBlobsParts extends Omit<Measuring, 'front'>, Pick<OwnStage, 'front' | 'kept'> {
  readonly network: Network;
  /** Aborted when the measurement fails or is closed. */
  readonly stop: AbortController;
  /** The machines that a lease of `peer` names for this state. */
  readonly sourcesFor: (peer: PeerId, state: StateBlob) => readonly PeerId[];
}

export function measureBlobs(parts: MeasureBlobsParts): BlobProvider & Pick<LayerLeaves, 'allow'> {
  const { network, model, front, kept, calibration, sourcesFor } = parts;
  const leaves = new LayerLeaves(parts);
  const relay = new StateRelay(network, parts.stop.signal);
  const whole = async (peer: PeerId, blob: BlobName): Promise<Uint8Array | undefined> => {
    if (blob.kind === 'description') return parts.description;
    if (blob.kind === 'layer-leaves') return await leaves.of(peer, blob.layer);
    if (blob.kind === 'layer-inputs') return gather(await front.inputs(blob.layer, blob.chunk));
    if (blob.kind !== 'state') return undefined;
    if (stateBytes(model.cuts[blob.boundary] ?? [], model.positions) !== blob.bytes)
      return undefined;
    if (blob.boundary === 0) return gather(await front.state(blob.chunk));
    const sources = sourcesFor(peer, blob);
    return sources.length === 0 ? undefined : await relay.read(blob, sources);
  };
  return {
    allow: (lease) => leaves.allow(lease),
    read: async ({ peer }, blob, ...part) => {
      const { chunks, reserve } = calibration;
      if ('chunk' in blob && blob.chunk >= chunks.length + reserve.length) return undefined;
      if (blob.kind === 'source') return await leaves.readSource(blob, ...part);
      const isOwn = blob.kind === 'state' && sourcesFor(peer, blob).includes(network.self);
      return isOwn
        ? await kept.read(blob, ...part)
        : partOf(await whole(peer, blob), blob.bytes, ...part);
    },
  };
}
