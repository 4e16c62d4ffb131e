/** Faults of connections, requests and pulls. */

import { exitCodes, inArea } from '../../../proto/fault.ts';
import { remedies, step } from '../../../proto/remedy.ts';

export const networkFaults = inArea('cluster', {
  cannotListen: {
    code: 'QD-8120',
    exit: exitCodes.environment,
    what: 'the port for other machines cannot be opened',
    hint: 'choose another address with --listen, or stop the program that uses this one: `ss -ltnp` shows it',
  },
  badAddress: {
    code: 'QD-8121',
    exit: exitCodes.usage,
    what: 'invalid peer address',
    hint: 'addresses look like /ip4/192.168.1.20/tcp/4001; `quantd status` on that machine shows its own',
  },
  unreachable: {
    code: 'QD-8122',
    exit: exitCodes.network,
    what: 'a peer cannot be reached',
    hint: 'check that `quantd up` runs there and that its port is open; `quantd status` there shows its addresses',
  },
  noAnswer: {
    code: 'QD-8123',
    exit: exitCodes.network,
    what: 'a peer did not answer',
    hint: 'check the log of `quantd up` on that machine: it says why it refused',
  },
  noSource: {
    code: 'QD-8124',
    exit: exitCodes.network,
    what: 'no peer could send all of a piece of data',
    hint: 'run the same command again when the peers are back; `quantd status` shows them',
    remedies: [step('wait until the other machines are back'), remedies.retry],
  },
  badIdentity: {
    code: 'QD-8125',
    exit: exitCodes.environment,
    what: 'the identity of this machine cannot be read',
    hint: 'restore the identity file of the data directory, or remove it and join the cluster again',
  },
});
