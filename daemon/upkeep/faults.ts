/** Faults of requests that concern another machine, and of upgrades. */

import { UPGRADE } from '../../proto/build.ts';
import { exitCodes, inArea } from '../../proto/fault.ts';
import { inTerminal, step } from '../../proto/remedy.ts';

export const upkeepFaults = inArea('cluster', {
  notCoordinator: {
    code: 'QD-8601',
    exit: exitCodes.usage,
    what: 'only a coordinator can pause, limit or clean other machines',
    remedies: [
      inTerminal(
        'run the command on the coordinator, or on that machine itself; quantd peers lists them',
      ),
    ],
  },
  noSuchMachine: {
    code: 'QD-8602',
    exit: exitCodes.usage,
    what: 'no machine of the cluster has this name',
    remedies: [inTerminal('quantd peers lists them')],
  },
  offline: {
    code: 'QD-8603',
    exit: exitCodes.network,
    what: 'that machine is offline',
    remedies: [
      inTerminal(
        'run the command on that machine itself, or when it is back; quantd peers says why it is offline',
      ),
    ],
  },
  refused: {
    code: 'QD-8604',
    exit: exitCodes.environment,
    what: 'that machine could not do it',
    remedies: [inTerminal('run the command on that machine itself')],
  },
});

export const upgradeFaults = inArea('cluster', {
  notMember: {
    code: 'QD-8611',
    exit: exitCodes.usage,
    what: 'only a trusted member of a cluster can install the version of its coordinator',
    remedies: [step('run the install script of the new version: docs/platforms.md')],
  },
  notInstalled: {
    code: 'QD-8612',
    exit: exitCodes.environment,
    what: "this copy of quantd was not installed by quantd's installer, so it cannot replace itself",
    remedies: [
      step(
        `paste the install line that quantd peers prints on the coordinator; in a checkout: ${UPGRADE}`,
      ),
    ],
  },
  older: {
    code: 'QD-8613',
    exit: exitCodes.usage,
    what: 'the coordinator has an older version, which is never installed',
    remedies: [step('upgrade the coordinator instead: docs/platforms.md')],
  },
  noPackage: {
    code: 'QD-8614',
    exit: exitCodes.network,
    what: "the coordinator's package cannot be downloaded",
    remedies: [
      inTerminal(
        'check that quantd up is running there; in a checkout it needs npm run package -- --all first',
      ),
    ],
  },
  notSigned: {
    code: 'QD-8615',
    exit: exitCodes.mismatch,
    what: "the package is not signed with the cluster owner's key, so nothing was installed",
    remedies: [
      inTerminal('run quantd upgrade again; if that fails too, test the memory of both machines'),
    ],
  },
  hasRuns: {
    code: 'QD-8616',
    exit: exitCodes.environment,
    what: 'this machine has runs of its own, whose unfinished files an upgrade would start again',
    remedies: [inTerminal('wait for them, or stop them: quantd cancel --all')],
  },
  failed: {
    code: 'QD-8617',
    exit: exitCodes.environment,
    what: 'the installer has failed, and the earlier version stays',
    remedies: [inTerminal('remove the cause, and run quantd upgrade again')],
  },
});
