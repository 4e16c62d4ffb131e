/**
 * What the families share whose GGUF has an MTP layer behind the others.
 *
 * That layer drafts a further token. It is converted and counted in `block_count`, but has no part in a forward pass.
 */

import { countMtp } from '../../checkpoint/mtp.ts';
import type { GgufMetadata } from '../gguf-facts.ts';
import { u32 } from '../key-values.ts';
import type { LeaveOut } from '../tensor-table.ts';
import { decoder } from './decoder-hparams.ts';
import type { Hparam } from './hparams.ts';

export interface LayerCounts {
  /** Without the MTP layer. */
  readonly layers: number;
  readonly mtpLayers: number;
}

export const textLayersOf = (facts: GgufMetadata): number =>
  facts.number('block_count') - facts.number('nextn_predict_layers', 0);

export const layers: Hparam<number, LayerCounts> = {
  read: decoder.layers.read,
  write: (count, h) => [u32('block_count', count + h.mtpLayers)],
  readBack: (facts) => ({ num_hidden_layers: textLayersOf(facts) }),
};

export const mtpLayers: Hparam<number> = {
  // transformers saves no MTP layer, but keeps their number in config.json.
  read: (_config, _h, checkpoint) => Math.min(1, countMtp(checkpoint)),
  write: (count) => (count === 0 ? [] : [u32('nextn_predict_layers', count)]),
};

/** Fields of the family's definition. */
export const withMtpLayer = {
  // In a GGUF.
  leaveOut: (h: LayerCounts): LeaveOut[] => [
    { pattern: new RegExp(`^blk\\.${h.layers}\\.`), reason: 'the MTP layer does not run' },
  ],
  shape: (h: LayerCounts) => ({ layers: h.layers + h.mtpLayers }),
};
