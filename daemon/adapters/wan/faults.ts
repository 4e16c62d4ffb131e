/** Faults of finding machines over the internet. */

import { exitCodes, inArea } from '../../../proto/fault.ts';
import { inTerminal, step } from '../../../proto/remedy.ts';

export const wanFaults = inArea('cluster', {
  notHere: {
    code: 'QD-8281',
    exit: exitCodes.environment,
    what: 'this system cannot find machines over the internet',
    remedies: [
      step(
        'it needs macOS, or Linux with glibc 2.33 or newer; or forward a TCP port: docs/cluster.md',
      ),
    ],
  },
  forbidden: {
    code: 'QD-8282',
    exit: exitCodes.usage,
    what: 'the public DHT is forbidden on this machine',
    remedies: [inTerminal('QUANTD_DHT forbids it; use your own DHT node: --dht HOST:PORT')],
  },
  badDhtNode: {
    code: 'QD-8283',
    exit: exitCodes.usage,
    what: 'the address of the DHT node cannot be resolved',
    remedies: [step('write it as 203.0.113.7:49737; only IPv4 is supported')],
  },
  badPairingCode: {
    code: 'QD-8284',
    exit: exitCodes.usage,
    what: 'these are not the words that the other machine showed',
    remedies: [
      inTerminal(
        'type all three as quantd up --internet --word printed them: quantd join --word "…"',
      ),
    ],
  },
});
