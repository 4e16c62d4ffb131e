/** Faults of the addresses at which this machine accepts connections. */

import { exitCodes, inArea } from '../../proto/fault.ts';
import { inTerminal, step } from '../../proto/remedy.ts';

export const listenFaults = inArea('cluster', {
  noLan: {
    code: 'QD-8261',
    exit: exitCodes.environment,
    what: 'this machine has no private network address',
    remedies: [inTerminal('specify the address to listen on: quantd up --listen 203.0.113.5:7421')],
  },
  badListen: {
    code: 'QD-8262',
    exit: exitCodes.usage,
    what: 'invalid listen address',
    remedies: [step('write it as 192.168.1.10:7421, [fd00::1]:7421 or /ip4/192.168.1.10/tcp/7421')],
  },
  badAsked: {
    code: 'QD-8263',
    exit: exitCodes.usage,
    what: 'invalid coordinator address',
    remedies: [
      inTerminal(
        'write it as 192.168.1.10:7421 or nas.local:7421: quantd join TOKEN --at HOST:PORT',
      ),
    ],
  },
  unknownName: {
    code: 'QD-8264',
    exit: exitCodes.network,
    what: 'the host name cannot be resolved',
    remedies: [inTerminal('use an IP address: quantd join TOKEN --at 192.168.1.10:7421')],
  },
  notOpen: {
    code: 'QD-8265',
    exit: exitCodes.usage,
    what: 'the running daemon does not accept connections, so no other machine can find it',
    remedies: [inTerminal('stop it with Ctrl-C, then: quantd join --nearby')],
  },
});
