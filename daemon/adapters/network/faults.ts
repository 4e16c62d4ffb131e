/** Faults of connections, requests and pulls. */

import { exitCodes, inArea } from '../../../proto/fault.ts';
import { inTerminal, remedies, step } from '../../../proto/remedy.ts';

export const networkFaults = inArea('cluster', {
  cannotListen: {
    code: 'QD-8120',
    exit: exitCodes.environment,
    what: 'the port for other machines cannot be opened',
    remedies: [
      inTerminal(
        'choose another address with --listen, or stop the program that uses this one: `ss -ltnp` shows it',
      ),
    ],
  },
  badAddress: {
    code: 'QD-8121',
    exit: exitCodes.usage,
    what: 'invalid peer address',
    remedies: [
      step(
        'addresses look like /ip4/192.168.1.20/tcp/4001; `quantd status` on that machine shows its own',
      ),
    ],
  },
  unreachable: {
    code: 'QD-8122',
    exit: exitCodes.network,
    what: 'a peer cannot be reached',
    remedies: [
      step(
        'check that `quantd up` runs there and that its port is open; `quantd status` there shows its addresses',
      ),
    ],
  },
  noAnswer: {
    code: 'QD-8123',
    exit: exitCodes.network,
    what: 'a peer did not answer',
    remedies: [step('check the log of `quantd up` on that machine: it says why it refused')],
  },
  noSource: {
    code: 'QD-8124',
    exit: exitCodes.network,
    what: 'no peer could send all of a piece of data',
    remedies: [
      inTerminal('run the same command again when the peers are back; `quantd status` shows them'),
      step('wait until the other machines are back'),
      remedies.retry,
    ],
  },
  badIdentity: {
    code: 'QD-8125',
    exit: exitCodes.environment,
    what: 'the identity of this machine cannot be read',
    remedies: [
      step(
        'restore the identity file of the data directory, or remove it and join the cluster again',
      ),
    ],
  },
});
