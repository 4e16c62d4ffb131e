/**
 * The commands by which a guest's user agrees to a model.
 *
 *   ClusterView.visit ──▶ what will be fetched ──▶ yes, or quantd agree ──▶ the daemon
 */

import { createInterface } from 'node:readline';
import { FaultError } from '../../proto/fault.ts';
import type { ClusterView } from '../../proto/reports/cluster.ts';
import type { AskedView } from '../../proto/reports/guests.ts';
import { bytesText } from '../../proto/sizes.ts';
import type { ClusterClient } from '../client/cluster-client.ts';
import { commandFaults } from '../faults.ts';
import { print, printJson } from '../format.ts';

/** `quantd agree`. */
export async function agree(cluster: ClusterClient, which: string, json = false): Promise<void> {
  const { asked = [] } = (await cluster.view()).visit ?? {};
  const found = asked.find(({ repository, commit }) =>
    [repository, `${repository}@${commit}`].includes(which),
  );
  if (found === undefined) {
    const why = `this machine has not been asked to help with ${which}`;
    throw new FaultError(commandFaults.badUsage, {
      why,
      hint: 'run quantd peers to see pending requests',
    });
  }
  await cluster.agree(found);
  if (json) printJson({ type: 'agreed', ...found });
  else print([agreedLine(found)]);
}

/** Accepts "yes" at a terminal for the last request in `shown`. @returns a function that stops listening */
export function hearYes(
  cluster: ClusterClient,
  shown: () => ClusterView | undefined,
  json: boolean,
): () => void {
  if (json || !process.stdin.isTTY || shown()?.visit === undefined) return () => undefined;
  const reader = createInterface({ input: process.stdin, terminal: false });
  reader.on('line', (line) => {
    const asked = shown()?.visit?.asked.at(-1);
    if (asked === undefined || !/^y(es)?$/i.test(line.trim())) return;
    cluster.agree(asked).then(
      () => print([agreedLine(asked)]),
      (error: unknown) => print([String(error)]),
    );
  });
  return () => reader.close();
}

function agreedLine({ repository, commit, bytes }: AskedView): string {
  return `agreed to ${repository} at ${commit.slice(0, 8)}, up to ${bytesText(bytes)}`;
}
