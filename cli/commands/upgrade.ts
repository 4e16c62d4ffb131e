/** `quantd upgrade`: lets the daemon install the coordinator's version, and waits until that has taken its place. */

import type { Upgraded } from '../../proto/reports/upkeep.ts';
import type { Client } from '../client/client.ts';
import { waitForSuccessor } from '../client/daemon.ts';
import { print, printJson } from '../format.ts';

// The new daemon measures its speed when it starts, which takes a while on a busy machine.
const START_MS_MAX = 30_000;

export async function upgrade(client: Client, json = false): Promise<void> {
  const { pid, dataDirectory } = await client.status();
  const upgraded = (await client.ask('POST', '/v1/upgrade')) as Upgraded;
  const { from, to, restarts } = upgraded;
  const successor = restarts ? await waitForSuccessor(dataDirectory, pid, START_MS_MAX) : undefined;
  if (json) return printJson({ type: 'upgraded', ...upgraded });
  if (from === to) return print([`quantd ${to} is already the coordinator's version`]);
  if (upgraded.waitsForRuns)
    return print([
      `installed quantd ${to}`,
      `The daemon stays at ${from} until its runs have ended.`,
    ]);
  const rejoin = restarts ? 'It is still starting; see quantd logs.' : 'To rejoin: quantd join';
  print([
    `upgraded quantd from ${from} to ${to}`,
    successor?.version === to ? 'The daemon has restarted with it.' : rejoin,
  ]);
}
