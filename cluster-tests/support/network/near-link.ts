/** The link of an invented peer in the local network. */

import type { ConnectedPeer } from '../../../daemon/ports/index.ts';

export const nearLink: Pick<ConnectedPeer, 'isFar' | 'link'> = {
  isFar: false,
  link: () => ({ toBytesPerSecond: 110e6, fromBytesPerSecond: 110e6 }),
};
