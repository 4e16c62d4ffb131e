/** Keeps a folder open on other machines, also on those that connect later. They evict only folders that nobody has open. */

import type { PeerId, Run, RunId } from '../../../proto/peer/peer-messages.ts';
import type { ConnectedPeer, Network } from '../../ports/index.ts';

export interface WorkerFolder {
  readonly run: RunId;
  /** @param isSealed whether the machines may delete it: otherwise the same command resumes with it */
  close(isSealed: boolean): void;
}

/** @param describe returns undefined for a machine that needs no folder */
export function openWorkerFolder(
  network: Network,
  run: RunId,
  describe: (machine: ConnectedPeer) => Pick<Run, 'kept'> | undefined,
): WorkerFolder {
  const [over, peers] = [new AbortController(), new Set<PeerId>()];
  const stopListening = network.listen({
    connected: (machine) => {
      const fields = describe(machine);
      if (fields === undefined) return;
      peers.add(machine.peer);
      network.call(machine.peer, { kind: 'run', run, ...fields }, over).catch(() => undefined);
    },
  });
  const close = (isSealed: boolean): void => {
    stopListening();
    for (const peer of peers) network.amend(peer, { kind: 'run', run, isSealed });
    over.abort();
  };
  return { run, close };
}
