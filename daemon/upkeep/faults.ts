/** Faults of requests that concern another machine. */

import { exitCodes, inArea } from '../../proto/fault.ts';

export const upkeepFaults = inArea('cluster', {
  notCoordinator: {
    code: 'QD-8601',
    exit: exitCodes.usage,
    what: 'only a coordinator can pause or clean other machines',
    hint: 'run the command on the coordinator, or on that machine itself; quantd peers lists them',
  },
  noSuchMachine: {
    code: 'QD-8602',
    exit: exitCodes.usage,
    what: 'no machine of the cluster has this name',
    hint: 'quantd peers lists them',
  },
  offline: {
    code: 'QD-8603',
    exit: exitCodes.network,
    what: 'that machine is offline',
    hint: 'run the command on that machine itself, or when it is back; quantd peers says why it is offline',
  },
  refused: {
    code: 'QD-8604',
    exit: exitCodes.environment,
    what: 'that machine could not do it',
    hint: 'run the command on that machine itself',
  },
});
