/** Describes the graphics cards of this machine and of the connected ones. */

import type { GpuStanding, PeerId } from '../../../proto/peer/peer-messages.ts';
import type { Watchers } from '../../util/watchers.ts';

export interface Card extends GpuStanding {
  readonly machine: PeerId;
  /** The name of its machine. */
  readonly name: string;
  readonly isGuest: boolean;
}

export interface PeerCards {
  readonly list: () => readonly Card[];
  readonly changes: readonly Pick<Watchers, 'add'>[];
}
