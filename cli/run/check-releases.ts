/**
 * `quantd update --check`: says which releases are up to date.
 *
 *   names and patterns ──▶ findReleases ──▶ a dry run for each ──▶ the exit code
 */

import { existsSync } from 'node:fs';
import { exitCodes, FaultError } from '../../proto/fault.ts';
import { HUB_PREFIX } from '../../proto/hub-name.ts';
import type { UpdateRequest } from '../../proto/requests/requests.ts';
import { commandFaults } from '../faults.ts';
import { type HubOptions, hubOf } from '../options/source-options.ts';
import { showRun } from './show-run.ts';
import { connectFor, type RunOptions, submit } from './submit.ts';

/** Whether it has the form `org/*`. A path that exists comes first, as for a source. */
export function isPattern(given: string): boolean {
  return /^[^/]+\/[^/]+$/.test(given) && /[*?]/.test(given) && !existsSync(given);
}

/**
 * Replaces each pattern with the releases on the hub that match it.
 * @throws FaultError if none does: a script must not take a mistyped owner for a catalogue that is up to date
 */
export async function findReleases(
  given: readonly string[],
  options: RunOptions & HubOptions,
): Promise<readonly string[]> {
  if (!given.some(isPattern)) return given;
  const connection = await connectFor(options);
  const list = async (text: string): Promise<string[]> => {
    const pattern = text.startsWith(HUB_PREFIX) ? text.slice(HUB_PREFIX.length) : text;
    const names = await connection.client.listReleases(pattern, hubOf(options, 'upload'));
    if (names.length > 0) return names.map((name) => `${HUB_PREFIX}${name}`);
    throw new FaultError(commandFaults.badUsage, {
      why: `no release on the hub matches ${pattern}`,
      hint: 'check the name of the owner; for private repositories, set HF_TOKEN',
    });
  };
  try {
    const releases = [];
    for (const text of given) releases.push(...(isPattern(text) ? await list(text) : [text]));
    return releases;
  } finally {
    await connection.close();
  }
}

/** Checks all of them, also after one has failed. Sets the exit code of the process, in which a failure comes first. */
export async function checkReleases(
  requests: readonly UpdateRequest[],
  options: RunOptions & { readonly exitCode?: true },
): Promise<void> {
  const distinct = new Map(requests.map((request) => [request.release, request]));
  let isBehind = false;
  await submit(options, [...distinct.values()], (client, submission, terminal) =>
    showRun(client, submission, terminal, (event) => {
      if (event.type === 'update') isBehind ||= !event.isCurrent || event.isUnpublished;
    }),
  );
  if (options.exitCode && isBehind) process.exitCode ||= exitCodes.mismatch;
}
