/** Faults of a peer's bytes, and of calls. */

import { SAME_VERSION } from '../build.ts';
import { exitCodes, inArea } from '../fault.ts';
import { inTerminal } from '../remedy.ts';
import type { Fault } from './peer-messages.ts';

export const peerFaults = inArea('cluster', {
  frameTooLong: {
    code: 'QD-8101',
    exit: exitCodes.network,
    what: 'a peer sent a frame that is longer than the protocol allows',
    remedies: [inTerminal(SAME_VERSION)],
  },
  notDecodable: {
    code: 'QD-8102',
    exit: exitCodes.network,
    what: 'a peer sent an invalid message',
    remedies: [inTerminal(SAME_VERSION)],
  },
  fieldOutOfLimits: {
    code: 'QD-8103',
    exit: exitCodes.network,
    what: 'a peer sent a message with a field outside its limits',
    remedies: [inTerminal(SAME_VERSION)],
  },
});

/** The machine was offline for longer than the patience of a call. */
export class OfflineError extends Error {}

/** The work of a call has failed on the other machine. The message is that machine's text. */
export class RefusedError extends Error {
  readonly fault: Fault | undefined;

  constructor(why: string, fault?: Fault) {
    super(why);
    this.fault = fault;
  }
}
